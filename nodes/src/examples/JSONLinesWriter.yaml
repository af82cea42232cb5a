# Writes one event to each line.
format: "2.0"
nodes:
  write:
    type: JSONLinesWriter
    config:
      file_path: doors.jsonl
      data: [{ door: open }, { door: closed }]
