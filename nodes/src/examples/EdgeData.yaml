# Counts a delivery, then reads the stock. On a host, the count is replicated and outlasts the run.
format: "2.0"
nodes:
  deliver:
    type: EdgeData
    config: { action: add, collection: stock, key: bolts, data: 40 }
  check:
    type: EdgeData
    from: { token: deliver.token }
    config: { action: read, collection: stock, key: bolts, consistency: causal }
