# Moves the node `count` of the placed flow `ticks` to the host `edge-2`. Run it on any host of that cluster.
format: "2.0"
nodes:
  plan:
    type: EdgeMigration
    config:
      operation: plan_migration
      workloads: [ticks/count]
      target_edge: edge-2
  move:
    type: EdgeMigration
    from: { migration_id: plan.migration_id }
    config: { operation: execute_migration }
