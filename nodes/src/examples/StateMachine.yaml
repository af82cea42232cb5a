# Follows the steps of each mixer.
format: "2.0"
nodes:
  steps:
    type: StateMachine
    config:
      data: [{ mixer: 1, level: 5 }, { mixer: 1, level: 90 }, { mixer: 1, level: 0 }]
      key: mixer
      transitions:
        - { from: empty, to: full, when: level > 80 }
        - { from: full, to: empty, when: level < 10 }
        - { from: full, to: overdue, after: 30m }
        - { from: overdue, to: empty, when: level < 10 }
