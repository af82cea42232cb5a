# Adds an order to a stream. Needs Redis.
format: "2.0"
nodes:
  add:
    type: RedisWriter
    config:
      url: redis://127.0.0.1:6379
      key: orders
      data: [{ article: bolt, pieces: 40 }]
