# Stores two readings. Outside a host, the history is the folder `kailash-history`.
format: "2.0"
nodes:
  history:
    type: History
    config:
      data:
        - { name: oven1.temperature, value: 181.5, time: "2026-03-02T08:00:00Z", quality: good }
        - { name: oven1.temperature, value: null, time: "2026-03-02T08:00:01Z", quality: bad }
