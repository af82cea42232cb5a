# Cluster coordination for a building: elects a leader, counts door openings and orders events.
# The same document runs on one host or on a cluster.
format: "2.0"
name: door_state
nodes:
  elect:
    type: EdgeCoordinationNode
    config: {operation: elect_leader, coordination_group: building, node_id: gatehouse}
  opened:
    type: EdgeStateMachine
    after: elect
    config: {state_id: door-1, operation: increment, key: opened}
  twice:
    type: EdgeStateMachine
    after: opened
    config: {state_id: door-1, operation: increment, key: opened, increment: 2}
  order:
    type: EdgeCoordinationNode
    after: twice
    config:
      operation: global_order
      coordination_group: building
      events:
        - {id: opened, data: {door: 1}}
        - {id: alarm, data: {door: 1}, depends_on: [opened]}
