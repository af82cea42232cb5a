format: "2.0"
name: meters
vars:
  meter: 127.0.0.1:5020
  every: 10s
nodes:
  create:
    type: SQLDatabase
    config:
      connection_string: sqlite:meters.db
      query: create table if not exists readings (name, time, value, quality, primary key (name, time))
  meter:
    type: ModbusRead
    config:
      address: "{{ vars.meter }}"
      every: "{{ vars.every }}"
      numbering: 40001
      registers:
        - { name: voltage, address: 30001, type: float32 }
        - { name: energy, address: 30003, type: int32, scale: 0.001 }
  store:
    type: SQLDatabase
    from: meter
    config:
      connection_string: sqlite:meters.db
      query: insert into readings values ({{ name }}, {{ time }}, {{ value }}, {{ quality }}) on conflict do nothing
