# A flow that logs one entry of a stream. Start it with `kailash flow run`. Needs Redis.
format: "2.0"
nodes:
  orders:
    type: RedisReader
    config: { url: "redis://127.0.0.1:6379", key: orders, format: auto, max_messages: 1 }
  log:
    type: JSONLinesWriter
    from: orders
    config: { file_path: orders.jsonl, columns: [payload] }
