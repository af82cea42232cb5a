# A flow that logs each item exactly once, in at most ten files of 1 MiB. Start it with `kailash flow run`.
format: "2.0"
nodes:
  clock:
    type: Timer
    config: { every: 0.1, count: 3 }
  log:
    type: JSONLinesLog
    from: clock
    config:
      folder: ticks
      max_bytes: 1048576
      max_files: 10
