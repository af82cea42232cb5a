# Posts an alarm as JSON, and fails unless the status is 2xx. Needs an HTTP service.
format: "2.0"
nodes:
  alarm:
    type: HTTPRequest
    config:
      url: http://127.0.0.1:8000/alarms
      method: POST
      body: { sensor: oven, celsius: 240 }
      timeout_s: 10
      raise_for_status: true
