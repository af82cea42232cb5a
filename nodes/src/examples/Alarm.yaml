# Reports a press that has stood still for five minutes.
format: "2.0"
nodes:
  standing:
    type: Alarm
    config:
      data:
        - { press: 1, state: stopped, at: "2026-03-02T08:00:00Z" }
        - { press: 1, state: running, at: "2026-03-02T08:07:00Z" }
      key: press
      time: at
      when: state == 'stopped'
      for: 5m
