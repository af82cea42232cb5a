# Records the latency of an edge, in seconds.
format: "2.0"
nodes:
  record:
    type: EdgeMonitoring
    config:
      operation: record_metric
      edge_node: hall-1
      metric_type: latency
      value: 0.25
