# Reads one event from each line.
#
#   $ printf '{"door": "open"}\n{"door": "closed"}\n' > events.jsonl
format: "2.0"
nodes:
  read:
    type: JSONLinesReader
    config:
      file_path: events.jsonl
