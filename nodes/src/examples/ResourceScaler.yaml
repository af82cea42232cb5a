# Records the demand of an edge, from which a host forecasts the capacity that it needs.
format: "2.0"
nodes:
  record:
    type: ResourceScaler
    config:
      operation: record_usage
      edge_node: hall-1
      resource_type: cpu
      usage: 3
      capacity: 4
