# Commits a proposal to the cluster's log. Without a host, the cluster is temporary and has one member.
format: "2.0"
nodes:
  propose:
    type: EdgeCoordination
    config:
      operation: propose
      coordination_group: pumps
      proposal: { max_pressure: 6 }
