# Streaming: rows pass through bounded links in batches, so the file can be larger than memory.
#
#   kailash run examples/streaming_filter/workflow.yaml
format: "1.0"
name: streaming filter
nodes:
  read:
    type: CSVReader
    config: { file_path: examples/data/nab/nyc_taxi.csv, infer_types: true }
  busy:
    type: Filter
    config: { field: value, operator: ">=", value: 25000 }
  save:
    type: CSVWriter
    config: { file_path: busy.csv }
  count:
    type: Aggregate
    config: { metrics: { n: { op: count }, peak: { op: max, field: value } } }
connections:
  - { from: read.data, to: busy.data, stream: true }
  - { from: busy.filtered_data, to: save.data, stream: true }
  - { from: busy.filtered_data, to: count.data, stream: true }
