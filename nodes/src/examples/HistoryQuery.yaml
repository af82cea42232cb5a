# Stores three readings, and reads the statistics of their hour.
format: "2.0"
nodes:
  history:
    type: History
    config:
      hold: 1h
      data:
        - { name: oven1.power, value: 10, time: "2026-03-02T08:00:00Z" }
        - { name: oven1.power, value: 30, time: "2026-03-02T08:45:00Z" }
        - { name: oven1.power, value: 20, time: "2026-03-02T09:00:00Z" }
  hours:
    type: HistoryQuery
    after: history
    config: { name: "*.power", from: "2026-03-02T08:00:00Z", to: "2026-03-02T09:00:00Z", every: 1h }
