# A flow that logs five heartbeats, ten a second. Start it with `kailash flow run`.
format: "2.0"
links: reliable
nodes:
  heartbeat:
    type: Timer
    config:
      every: 0.1
      count: 5
  log:
    type: JSONLinesLog
    from: heartbeat
    config: { folder: heartbeats }
