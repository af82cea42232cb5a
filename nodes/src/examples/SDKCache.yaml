# Stores a value, as CacheNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  store:
    type: SDKCache
    config:
      operation: set
      key: EUR/USD
      value: 1.08
      ttl: 600
