# Stores an exchange rate for an hour. The operation `get` reads it in another node or run.
format: "2.0"
nodes:
  store:
    type: Cache
    config:
      operation: set
      namespace: rates
      key: EUR/USD
      value: 1.08
      ttl_s: 3600
