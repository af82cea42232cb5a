# Cluster coordination for a building: elects a leader, counts door openings and orders events.
# The same document runs on one host or on a cluster.
format: "1.0"
name: door_state
nodes:
  elect:
    type: EdgeCoordinationNode
    config: {operation: elect_leader, coordination_group: building, node_id: gatehouse}
  opened:
    type: EdgeStateMachine
    config: {state_id: door-1, operation: increment, key: opened}
  twice:
    type: EdgeStateMachine
    config: {state_id: door-1, operation: increment, key: opened, increment: 2}
  order:
    type: EdgeCoordinationNode
    config:
      operation: global_order
      coordination_group: building
      events:
        - {id: opened, data: {door: 1}}
        - {id: alarm, data: {door: 1}, depends_on: [opened]}
connections:
  - {from: elect.leader, to: opened.after}
  - {from: opened.version, to: twice.after}
  - {from: twice.version, to: order.after}
