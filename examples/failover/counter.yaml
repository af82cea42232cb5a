# Counts 500 ticks a second by sensor, and logs each one with its count.
format: "1.1"
name: counter
nodes:
  clock: { type: Timer, config: { every: 0.002 } }
  read: { type: Expression, config: { expression: "{'tick': item.tick, 'sensor': item.tick % 10}" } }
  count: { type: Counter, config: { key: sensor } }
  log: { type: JSONLinesLog, config: { folder: counts } }
connections:
  - { from: clock.ticks, to: read.item, stream: durable }
  - { from: read.result, to: count.data, stream: durable }
  - { from: count.counts, to: log.data, stream: durable }
place:
  "*": { zones: [gdpr] }
  # Devices and files belong to their host, so these nodes have no standby.
  clock: { labels: { role: gateway }, standbys: 0 }
  read: { labels: { role: gateway }, standbys: 0 }
  log: { labels: { role: gateway }, standbys: 0 }
  # One compute host runs the counter, and the other one holds a copy of its state.
  count: { labels: { role: compute }, standbys: 1 }
