# Waits for one temperature from any sensor. Needs an MQTT broker.
format: "2.0"
nodes:
  readings:
    type: MQTTSubscribe
    config:
      broker: mqtt://127.0.0.1:1883
      topics: [sensors/+/temperature]
      format: json
      max_messages: 1
