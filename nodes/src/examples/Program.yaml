# A flow that asks a shell script for an item ten times a second, until it exits. Start it with `kailash flow run`.
format: "2.0"
nodes:
  count:
    type: Program
    config:
      command: [sh, -c, 'for n in 1 2 3; do read -r request; echo "{\"items\": [$n]}"; done']
      fps: 10
  again:
    type: Program
    from: count
    config: { command: [sed, -u, 's/.*"item":\([0-9]*\).*/{"items": [\1, \1]}/'] }
  write:
    type: JSONLinesWriter
    from: again
    config: { file_path: numbers.jsonl }
