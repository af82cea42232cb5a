# Records the cost of one day of a machine.
format: "2.0"
nodes:
  record:
    type: ResourceOptimizer
    config:
      operation: record_cost
      edge_node: hall-1
      resource_type: cpu
      cost_per_hour: 0.25
      usage_hours: 24
