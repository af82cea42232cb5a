format: "2.0"
name: standstill
vars:
  broker: mqtt://127.0.0.1:1883
  phone: http://127.0.0.1:8000/notify
  patience: 300
nodes:
  presses:
    type: MQTTSubscribe
    config: { broker: "{{ vars.broker }}", topics: plant/+/state }
  standing:
    type: Alarm
    from: presses
    config: { key: "topic.split('/')[1]", when: "payload == 'stopped'", for: "{{ vars.patience }}" }
  tell:
    type: HTTPRequest
    from: standing.raised
    config: { url: "{{ vars.phone }}", method: POST, body: { press: "{{ key }}", since: "{{ since }}" } }
