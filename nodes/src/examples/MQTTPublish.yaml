# Publishes a reading that the broker retains for later subscribers. Needs an MQTT broker.
format: "2.0"
nodes:
  publish:
    type: MQTTPublish
    config:
      broker: mqtt://127.0.0.1:1883
      topic: sensors/hall/temperature
      payload: { celsius: 21.5 }
      retain: true
