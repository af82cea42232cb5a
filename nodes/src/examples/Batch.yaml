# Collects readings into batches of two. In a flow, a smaller batch leaves after five seconds.
format: "2.0"
nodes:
  collect:
    type: Batch
    config:
      data: [20, 21, 23]
      size: 2
      within: 5s
