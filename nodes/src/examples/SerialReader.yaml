# A flow that logs three lines of a scale. Start it with `kailash flow run`.
format: "2.0"
nodes:
  scale:
    type: SerialReader
    config: { device: /dev/ttyUSB0, serial: 9600 8N1, max_messages: 3 }
  log:
    type: JSONLinesWriter
    from: scale
    config: { file_path: weights.jsonl, columns: [payload] }
