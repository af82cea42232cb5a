# Splits ids into batches of two.
format: "2.0"
nodes:
  batches:
    type: BatchProcessor
    config:
      items: [101, 102, 103, 104, 105]
      batch_size: 2
