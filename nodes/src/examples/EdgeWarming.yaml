# Records a use of an edge, from which a host predicts the next ones.
format: "2.0"
nodes:
  record:
    type: EdgeWarming
    config:
      operation: record_usage
      edge_node: hall-1
      user_id: ada
      response_time: 0.25
