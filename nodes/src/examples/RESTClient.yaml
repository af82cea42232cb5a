# Gets /v1/devices/7, with two retries. Needs a REST service.
format: "2.0"
nodes:
  device:
    type: RESTClient
    config:
      base_url: http://127.0.0.1:8000
      version: v1
      resource: devices/{id}
      path_params: { id: 7 }
      retry_count: 2
