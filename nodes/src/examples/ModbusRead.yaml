# Reads a meter once. As a flow, the same document polls it. Needs a Modbus server.
format: "2.0"
nodes:
  meter:
    type: ModbusRead
    config:
      address: 127.0.0.1:5020
      numbering: 40001
      registers:
        - { name: voltage, address: 30001, type: float32 }
        - { name: setpoint, address: 40011, type: int16, scale: 0.1 }
