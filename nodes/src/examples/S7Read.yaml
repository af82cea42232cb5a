# Reads a Siemens PLC once. As a flow, the same document polls it. Needs a PLC that permits PUT/GET.
format: "2.0"
nodes:
  plc:
    type: S7Read
    config:
      address: 127.0.0.1:102
      variables:
        - { name: running, address: M10.3 }
        - { name: setpoint, address: DB1.DBD20, type: Real }
        - { name: batch, address: DB1.DBX58.0, type: "String[8]" }
