# Runs a nested workflow for several sensors concurrently. The results keep the input order.
#
#   kailash run examples/many_sensors/workflow.yaml --runtime parallel
format: "1.0"
name: many sensors
nodes:
  files:
    type: DirectoryReader
    config: { directory_path: examples/data/nab, file_patterns: ["*_cpu_*.csv", "T*.csv"] }
  each:
    type: ForEach
    config:
      item: read.file_path
      output: summary.result.0
      max_concurrency: 4
      workflow:
        format: "1.0"
        name: one sensor
        nodes:
          read: { type: CSVReader, config: { infer_types: true } }
          summary:
            type: Aggregate
            config:
              metrics:
                n: { op: count }
                min: { op: min, field: value }
                mean: { op: mean, field: value }
                max: { op: max, field: value }
        connections:
          - { from: read.data, to: summary.data }
  paths:
    type: Map
    config: { expression: "item.file_path" }
  highest:
    type: Sort
    config: { field: max, reverse: true }
connections:
  - { from: files.discovered_files, to: paths.data }
  - { from: paths.mapped_data, to: each.items }
  - { from: each.results, to: highest.data }
