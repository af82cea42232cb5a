# Counts a delivery, then reads the stock. On a host, the count is replicated and outlasts the run.
format: "1.0"
nodes:
  deliver:
    type: EdgeData
    config: { action: add, collection: stock, key: bolts, data: 40 }
  check:
    type: EdgeData
    config: { action: read, collection: stock, key: bolts, consistency: causal }
connections:
  - { from: deliver.token, to: check.token }
