# Routing: a switch splits traffic measurements by speed band. Nodes on a branch that receives no items are skipped.
#
#   kailash run examples/traffic_bands/workflow.yaml
format: "1.0"
name: traffic bands
nodes:
  read:
    type: CSVReader
    config: { file_path: examples/data/nab/speed_t4013.csv, infer_types: true }
  band:
    type: Map
    config:
      expression: "'jam' if item.value < 40 else 'slow' if item.value < 55 else 'free'"
      new_field: band
  route:
    type: Switch
    config: { condition_field: band, cases: [jam, slow, free, parked] }
  jams:
    type: CSVWriter
    config: { file_path: jams.csv }
  slow:
    type: Aggregate
    config: { metrics: { n: { op: count }, mean: { op: mean, field: value } } }
  free:
    type: Aggregate
    config: { metrics: { n: { op: count }, mean: { op: mean, field: value } } }
  parked:
    type: JSONWriter
    config: { file_path: parked.json }
connections:
  - { from: read.data, to: band.data }
  - { from: band.mapped_data, to: route.input_data }
  - { from: route.case_jam, to: jams.data }
  - { from: route.case_slow, to: slow.data }
  - { from: route.case_free, to: free.data }
  - { from: route.case_parked, to: parked.data }
