# Reads sensors.csv and writes the mean of the warm readings per room to warm.json.
# Run it with another limit:  kailash run workflow.yaml --param warm.value=25
format: "1.0"
name: "{{name}}"
description: The mean temperature of every room above a limit.
nodes:
  read:
    type: CSVReader
    config:
      file_path: sensors.csv
      infer_types: true
  warm:
    type: Filter
    config:
      field: temperature
      operator: ">="
      value: 21
  mean:
    type: Aggregate
    config:
      group_by: [room]
      metrics:
        mean: { op: mean, field: temperature }
        readings: { op: count }
  sort:
    type: Sort
    config:
      field: mean
  write:
    type: JSONWriter
    config:
      file_path: warm.json
connections:
  - { from: read.data, to: warm.data }
  - { from: warm.filtered_data, to: mean.data }
  - { from: mean.result, to: sort.data }
  - { from: sort.sorted_data, to: write.data }
