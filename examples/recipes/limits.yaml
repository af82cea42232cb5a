format: "2.0"
name: limits
vars:
  broker: mqtt://127.0.0.1:1883
nodes:
  values:
    type: MQTTSubscribe
    config: { broker: "{{ vars.broker }}", topics: value/+, format: json }
  rules:
    type: Rules
    from: values
    config: { table: rules.csv, key: "topic.split('/')[1]", match: sensor, value: payload }
  alarms:
    type: JSONLinesWriter
    from: rules.raised
    config: { file_path: alarms.jsonl, append: true, columns: [rule, value, text] }
