# Runs a nested workflow for several sensors concurrently. The results keep the input order.
#
#   kailash run examples/many_sensors/workflow.yaml --runtime parallel
format: "2.0"
name: many sensors
nodes:
  files:
    type: DirectoryReader
    config: { directory_path: ../data/nab, file_patterns: ["*_cpu_*.csv", "T*.csv"] }
  each:
    type: ForEach
    from: paths
    config:
      item: read.file_path
      output: summary.result.0
      max_concurrency: 4
      workflow:
        name: one sensor
        nodes:
          read: { type: CSVReader, config: { infer_types: true } }
          summary:
            type: Aggregate
            from: read
            config:
              metrics:
                n: { op: count }
                min: { op: min, field: value }
                mean: { op: mean, field: value }
                max: { op: max, field: value }
  paths:
    type: Map
    from: files.discovered_files
    config: { expression: "item.file_path" }
  highest:
    type: Sort
    from: each.results
    config: { field: max, reverse: true }
