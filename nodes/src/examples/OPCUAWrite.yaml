# Sets a temperature and starts a fan. Needs an OPC UA server.
format: "2.0"
nodes:
  set:
    type: OPCUAWrite
    config:
      address: opc.tcp://127.0.0.1:4840
      security: none
      namespace: urn:example:oven
      variables: { setpoint: s=Setpoint, fan: s=Fan }
      values: { setpoint: 180.5, fan: true }
