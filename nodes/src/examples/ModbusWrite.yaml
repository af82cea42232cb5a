# Sets a temperature and starts a pump. Needs a Modbus server.
format: "2.0"
nodes:
  set:
    type: ModbusWrite
    config:
      address: 127.0.0.1:5020
      numbering: 40001
      registers:
        - { name: setpoint, address: 40011, type: int16, scale: 0.1 }
        - { name: pump, address: 1 }
      values: { setpoint: 21.5, pump: true }
