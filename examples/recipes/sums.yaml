format: "2.0"
name: sums
vars:
  broker: mqtt://127.0.0.1:1883
nodes:
  parts:
    type: MQTTSubscribe
    config: { broker: "{{ vars.broker }}", topics: line/+/parts, format: json }
  minutes:
    type: Window
    from: parts
    config:
      key: { line: "topic.split('/')[1]" }
      time: payload.at
      length: 1m
      lateness: 30s
      metrics: { kg: { op: sum, field: payload.kg } }
  sums:
    type: JSONLinesWriter
    from: minutes.windows
    config: { file_path: sums.jsonl, append: true, columns: { line: line, minute: "start[:16]", kg: "kg|round(3)" } }
  late:
    type: JSONLinesWriter
    from: minutes.late
    config:
      file_path: late.jsonl
      append: true
      columns: { line: "topic.split('/')[1]", at: payload.at, kg: payload.kg }
