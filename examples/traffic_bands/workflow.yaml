# Routing: a switch splits traffic measurements by speed band. Nodes on a branch that receives no items are skipped.
#
#   kailash run examples/traffic_bands/workflow.yaml
format: "2.0"
name: traffic bands
nodes:
  read:
    type: CSVReader
    config: { file_path: ../data/nab/speed_t4013.csv, infer_types: true }
  band:
    type: Map
    from: read
    config:
      expression: "'jam' if item.value < 40 else 'slow' if item.value < 55 else 'free'"
      new_field: band
  route:
    type: Switch
    from: band
    config: { condition_field: band, cases: [jam, slow, free, parked] }
  jams:
    type: CSVWriter
    from: route.case_jam
    config: { file_path: jams.csv }
  slow:
    type: Aggregate
    from: route.case_slow
    config: { metrics: { n: { op: count }, mean: { op: mean, field: value } } }
  free:
    type: Aggregate
    from: route.case_free
    config: { metrics: { n: { op: count }, mean: { op: mean, field: value } } }
  parked:
    type: JSONWriter
    from: route.case_parked
    config: { file_path: parked.json }
