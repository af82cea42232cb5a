# Lists the variables of a machine. Needs an OPC UA server.
format: "2.0"
nodes:
  list:
    type: OPCUABrowse
    config:
      address: opc.tcp://127.0.0.1:4840
      security: none
      start: nsu=urn:example:oven;s=Oven
