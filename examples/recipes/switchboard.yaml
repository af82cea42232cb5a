format: "2.0"
name: switchboard
vars: { every: 10s }
nodes:
  meters:
    type: Subflow
    config: { file: switchboard/meter.yaml, each: switchboard/meters.csv, vars: { every: "{{ vars.every }}" } }
  write:
    type: JSONLinesWriter
    from: meters
    config: { file_path: energy.jsonl, append: true }
