# Passes at most one message of a door in a minute.
format: "2.0"
nodes:
  calm:
    type: Throttle
    config:
      data:
        - { door: north, at: "2026-03-02T08:00:00Z" }
        - { door: north, at: "2026-03-02T08:00:20Z" }
        - { door: north, at: "2026-03-02T08:01:30Z" }
      key: door
      time: at
      every: 1m
