format: "2.0"
name: press
vars:
  plc: 127.0.0.1:102
  every: 1s
nodes:
  create:
    type: SQLDatabase
    config:
      connection_string: env:PLANT_DB
      query: >-
        create table if not exists readings
        (name varchar(64), time datetime(6), value double, quality varchar(9), primary key (name, time))
  press:
    type: S7Read
    config:
      address: "{{ vars.plc }}"
      every: "{{ vars.every }}"
      variables:
        - { name: running, address: M10.3 }
        - { name: pressure, address: DB1.DBD20, type: Real }
  store:
    type: SQLBulkUpsert
    from: press
    config: { connection_string: "env:PLANT_DB", table: readings, key_columns: [name, time] }
