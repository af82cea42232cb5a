# Formats a metric for Prometheus, as MetricsCollectorNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  collect:
    type: SDKMetricsCollector
    config:
      metric_types: []
      include_process: false
      custom_metrics: [{ name: queue_length, type: gauge, value: 12 }]
      format: prometheus
