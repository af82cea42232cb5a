# A flow that logs five heartbeats, ten a second. Start it with `kailash flow run`.
format: "1.0"
nodes:
  heartbeat:
    type: Timer
    config:
      every: 0.1
      count: 5
  log:
    type: JSONLinesLog
    config: { folder: heartbeats }
connections:
  - { from: heartbeat.ticks, to: log.data, stream: reliable }
