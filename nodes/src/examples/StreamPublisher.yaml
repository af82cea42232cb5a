# Publishes an order, keyed by its customer. Needs a Kafka broker.
format: "2.0"
nodes:
  publish:
    type: StreamPublisher
    config:
      brokers: "127.0.0.1:9092"
      topic: orders
      key: ada
      value: { part: bolt, count: 120 }
