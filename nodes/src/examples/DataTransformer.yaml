# Converts prices from cents, then adds them up.
format: "2.0"
nodes:
  total:
    type: DataTransformer
    config:
      data: [1250, 399, 851]
      transformations: ["lambda cents: cents / 100", "result = round(sum(result), 2)"]
