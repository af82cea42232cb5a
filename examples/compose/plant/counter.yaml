# Counts ten ticks a second. The clock and the counter fail over; the log belongs to the disk of its host.
format: "2.0"
nodes:
  clock: { type: Timer, config: { every: 0.1 } }
  count: { type: Counter, from: clock }
  log: { type: JSONLinesLog, from: count, config: { folder: counts } }
place:
  log: { hosts: edge-1 }
