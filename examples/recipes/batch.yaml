format: "2.0"
name: batch
vars: { broker: "mqtt://127.0.0.1:1883", hold_for: 3m, fill_within: 5m }
nodes:
  mixers:
    type: MQTTSubscribe
    config: { broker: "{{ vars.broker }}", topics: mixer/+/+ }
  steps:
    type: StateMachine
    from: mixers
    config:
      key: topic.split('/')[1]
      transitions:
        - { from: idle,  to: fill,  when: topic.endswith('/start') }
        - { from: fill,  to: heat,  when: topic.endswith('/level') and payload >= 90 }
        - { from: fill,  to: fault, after: "{{ vars.fill_within }}", cause: a valve is stuck }
        - { from: heat,  to: hold,  when: topic.endswith('/temperature') and payload >= 70 }
        - { from: hold,  to: drain, after: "{{ vars.hold_for }}" }
        - { from: drain, to: idle,  when: topic.endswith('/level') and payload <= 5 }
        - { from: fault, to: idle,  when: topic.endswith('/reset') }
  tell:
    type: MQTTPublish
    from: steps
    config: { broker: "{{ vars.broker }}", topic: "step/{{ key }}", payload: "{{ state }}" }
