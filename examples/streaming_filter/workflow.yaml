# Streaming: rows pass through bounded links in batches, so the file can be larger than memory.
#
#   kailash run examples/streaming_filter/workflow.yaml
format: "2.0"
name: streaming filter
nodes:
  read:
    type: CSVReader
    config: { file_path: ../data/nab/nyc_taxi.csv, infer_types: true }
  busy:
    type: Filter
    from: read
    stream: true
    config: { field: value, operator: ">=", value: 25000 }
  save:
    type: CSVWriter
    from: busy
    stream: true
    config: { file_path: busy.csv }
  count:
    type: Aggregate
    from: busy
    stream: true
    config: { metrics: { n: { op: count }, peak: { op: max, field: value } } }
