# Sets a temperature and names a batch. Needs a Siemens PLC that permits PUT/GET.
format: "2.0"
nodes:
  set:
    type: S7Write
    config:
      address: 127.0.0.1:102
      variables:
        - { name: setpoint, address: DB1.DBD20, type: Real }
        - { name: batch, address: DB1.DBX58.0, type: "String[8]" }
      values: { setpoint: 21.5, batch: B-17 }
