format: "2.0"
name: oven
vars:
  server: opc.tcp://127.0.0.1:4840
  security: encrypt
  broker: mqtt://127.0.0.1:1883
nodes:
  oven:
    type: OPCUARead
    config:
      address: "{{ vars.server }}"
      security: "{{ vars.security }}"
      namespace: urn:example:oven
      variables: { temperature: s=Temperature, setpoint: s=Setpoint, fan: s=Fan }
  message:
    type: Expression
    from: oven
    config: { expression: "{'topic': 'plant/oven/' + item.name, 'payload': item}" }
  publish:
    type: MQTTPublish
    from: message
    config: { broker: "{{ vars.broker }}", retain: true }
