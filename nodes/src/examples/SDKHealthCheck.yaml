# Checks a service, as HealthCheckNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  check:
    type: SDKHealthCheck
    config:
      services: [{ name: api, type: http, url: "http://127.0.0.1:8000/health" }]
      timeout: 5
