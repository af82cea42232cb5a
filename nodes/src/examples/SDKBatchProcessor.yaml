# Doubles numbers in batches, as BatchProcessorNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  double:
    type: SDKBatchProcessor
    config:
      data_items: [1, 2, 3]
      batch_size: 2
      rate_limit_per_second: 0
      processing_code: result = [item * 2 for item in batch]
