# Adds three orders to a counter, which a host exports to Prometheus.
format: "2.0"
nodes:
  count:
    type: MetricsCollector
    config:
      name: orders_total
      help: Orders received.
      labels: { region: north }
      value: 3
