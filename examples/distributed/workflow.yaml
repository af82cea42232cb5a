# Ranks six series by their number of outliers: values more than three standard deviations above the mean.
# Each series is processed independently, so workers can share the load.
#
#   examples/distributed/run                                        on three workers, with a private Redis
#   kailash run examples/distributed/workflow.yaml                  on one thread
format: "2.0"
name: distributed
nodes:
  files:
    type: DirectoryReader
    config: { directory_path: ../data/nab, file_patterns: ["*.csv"] }
  paths:
    type: Map
    from: files.discovered_files
    config: { expression: "item.file_path" }
  each:
    type: ForEach
    from: paths
    config:
      item: read.file_path
      output: judge.result
      workflow:
        name: one series
        nodes:
          read: { type: CSVReader, config: { infer_types: true } }
          usual:
            type: Aggregate
            from: read
            config:
              metrics:
                mean: { op: mean, field: value }
                deviation: { op: std, field: value }
          limit:
            type: Expression
            from: { usual: usual }
            config: { expression: "usual[0].mean + 3 * usual[0].deviation" }
          unusual: { type: Filter, from: { data: read, value: limit }, config: { field: value, operator: ">" } }
          worst: { type: Sort, from: unusual, config: { field: value, reverse: true } }
          judge:
            type: Expression
            from: { worst: worst, rows: read }
            config: { expression: "{'unusual': worst|length, 'of': rows|length, 'worst': worst[:1]}" }
  ranking:
    type: Sort
    from: each.results
    config: { field: unusual, reverse: true }
