# Counts visitors. On a host, the count is replicated and outlasts the run.
format: "2.0"
nodes:
  count:
    type: EdgeStateMachine
    config:
      state_id: entrance
      operation: increment
      key: visitors
      increment: 3
