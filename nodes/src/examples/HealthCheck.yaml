# Checks a service and the file system of the working directory.
format: "2.0"
nodes:
  check:
    type: HealthCheck
    config:
      targets:
        - { name: api, type: http, url: "http://127.0.0.1:8000/health" }
        - { name: storage, type: disk, path: ".", critical: false }
