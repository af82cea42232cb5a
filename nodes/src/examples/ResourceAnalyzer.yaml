# Records that an edge uses three of its four cores.
format: "2.0"
nodes:
  record:
    type: ResourceAnalyzer
    config:
      operation: record_metric
      edge_node: hall-1
      resource_type: cpu
      used: 3
      total: 4
