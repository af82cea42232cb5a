# Ranks six series by their number of outliers: values more than three standard deviations above the mean.
# Each series is processed independently, so workers can share the load.
#
#   examples/distributed/run                                        on three workers, with a private Redis
#   kailash run examples/distributed/workflow.yaml                  on one thread
format: "1.0"
name: distributed
nodes:
  files:
    type: DirectoryReader
    config: { directory_path: examples/data/nab, file_patterns: ["*.csv"] }
  paths:
    type: Map
    config: { expression: "item.file_path" }
  each:
    type: ForEach
    config:
      item: read.file_path
      output: judge.result
      workflow:
        format: "1.0"
        name: one series
        nodes:
          read: { type: CSVReader, config: { infer_types: true } }
          usual:
            type: Aggregate
            config:
              metrics:
                mean: { op: mean, field: value }
                deviation: { op: std, field: value }
          limit:
            type: Expression
            config: { expression: "usual[0].mean + 3 * usual[0].deviation" }
          unusual: { type: Filter, config: { field: value, operator: ">" } }
          worst: { type: Sort, config: { field: value, reverse: true } }
          judge:
            type: Expression
            config: { expression: "{'unusual': worst|length, 'of': rows|length, 'worst': worst[:1]}" }
        connections:
          - { from: read.data, to: usual.data }
          - { from: usual.result, to: limit.usual }
          - { from: read.data, to: unusual.data }
          - { from: limit.result, to: unusual.value }
          - { from: unusual.filtered_data, to: worst.data }
          - { from: worst.sorted_data, to: judge.worst }
          - { from: read.data, to: judge.rows }
  ranking:
    type: Sort
    config: { field: unusual, reverse: true }
connections:
  - { from: files.discovered_files, to: paths.data }
  - { from: paths.mapped_data, to: each.items }
  - { from: each.results, to: ranking.data }
