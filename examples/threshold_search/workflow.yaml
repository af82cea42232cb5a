# A cycle: raises a threshold until fewer than 1% of the measurements exceed it.
#
#   kailash run examples/threshold_search/workflow.yaml --param raise.step=5
format: "2.0"
name: threshold search
nodes:
  read:
    type: CSVReader
    config: { file_path: ../data/nab/rds_cpu_utilization_e47b3b.csv, infer_types: true }
  raise:
    type: Expression
    config: { expression: "(threshold if threshold is defined else 0) + (step if step is defined else 1)" }
  above:
    type: Filter
    from: { data: read, value: raise }
    config: { field: value, operator: ">" }
  judge:
    type: Expression
    from: { all: read, threshold: raise, above: above }
    config: { expression: "{'threshold': threshold, 'share': above|length / all|length}" }
connections:
  - from: judge.result.threshold
    to: raise.threshold
    cycle: { max_iterations: 200, until: "share < 0.01" }
