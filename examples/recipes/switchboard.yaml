format: "2.0"
name: switchboard
vars: { every: 10s }
nodes:
  meters:
    type: Subflow
    config: { file: switchboard/meter.yaml, each: switchboard/meters.csv, vars: { every: "{{ vars.every }}" } }
  write:
    type: JSONLinesLog
    from: meters
    config: { folder: energy }
