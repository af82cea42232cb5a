# A flow that shows its newest item at http://127.0.0.1:8090. Start it with `kailash flow run`.
format: "2.0"
nodes:
  clock:
    type: Timer
    config: { every: 0.5 }
  show:
    type: Gateway
    from: clock
    stream: realtime
    config:
      listen: "127.0.0.1:8090"
      streams: [clock]
