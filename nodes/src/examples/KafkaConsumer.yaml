# Receives the group's next order. Needs a Kafka broker.
format: "2.0"
nodes:
  orders:
    type: KafkaConsumer
    config:
      brokers: "127.0.0.1:9092"
      topics: [orders]
      group_id: billing
      start_from: earliest
      format: json
      max_messages: 1
