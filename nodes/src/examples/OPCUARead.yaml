# Reads an oven once. As a flow, the same document subscribes to it. Needs an OPC UA server.
format: "2.0"
nodes:
  oven:
    type: OPCUARead
    config:
      address: opc.tcp://127.0.0.1:4840
      security: none
      namespace: urn:example:oven
      variables: { temperature: s=Temperature, setpoint: s=Setpoint }
