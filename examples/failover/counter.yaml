# Counts 500 ticks a second by sensor, and logs each one with its count.
format: "2.0"
name: counter
nodes:
  clock: { type: Timer, config: { every: 0.002 } }
  read: { type: Expression, from: clock, config: { expression: "{'tick': item.tick, 'sensor': item.tick % 10}" } }
  count: { type: Counter, from: read, config: { key: sensor } }
  log: { type: JSONLinesLog, from: count, config: { folder: counts } }
place:
  "*": { zones: [gdpr] }
  # Devices and files belong to their host, so these nodes have no standby.
  clock: { labels: { role: gateway }, standbys: 0 }
  read: { labels: { role: gateway }, standbys: 0 }
  log: { labels: { role: gateway }, standbys: 0 }
  # One compute host runs the counter, and the other one holds a copy of its state.
  count: { labels: { role: compute }, standbys: 1 }
