format: "2.0"
name: readings
vars:
  broker: mqtt://127.0.0.1:1883
  database: { default: "env:PGURL", secret: true }
nodes:
  sensors:
    type: MQTTSubscribe
    config: { broker: "{{ vars.broker }}", topics: sensors/+, format: json }
  names:
    type: Lookup
    from: sensors
    config:
      table:
        type: SQLDatabase
        config: { connection_string: "{{ vars.database }}", query: "select id, name, unit from sensors" }
      key: topic.split('/')[1]
      match: id
      default: { name: unknown, unit: null }
  store:
    type: SQLDatabase
    from: names
    config:
      connection_string: "{{ vars.database }}"
      query: >
        insert into readings (sensor, name, unit, value, at)
        values ({{ topic.split('/')[1] }}, {{ name }}, {{ unit }}, {{ payload.value }}, {{ payload.at }})
        on conflict do nothing
