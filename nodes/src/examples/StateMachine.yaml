# Follows the steps of each mixer.
format: "2.0"
nodes:
  steps:
    type: StateMachine
    config:
      data:
        - { mixer: 1, at: "2026-03-02T08:00:00Z", level: 90 }
        - { mixer: 1, at: "2026-03-02T08:20:00Z", level: 0 }
      key: mixer
      time: at
      transitions:
        - { from: empty, to: full, when: level > 80 }
        - { from: full, to: empty, when: level < 10 }
        - { from: full, to: overdue, after: 30m }
        - { from: overdue, to: empty, when: level < 10 }
