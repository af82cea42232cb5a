# Calls a service that allows 60 requests a minute. Needs an HTTP service.
format: "2.0"
nodes:
  weather:
    type: RateLimitedAPI
    config:
      url: http://127.0.0.1:8000/weather
      params: { city: Kiel }
      max_requests: 60
      time_window_s: 60
