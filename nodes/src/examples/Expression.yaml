# Computes a price with a discount. Each variable is an input.
format: "2.0"
nodes:
  total:
    type: Expression
    config:
      expression: price * count - (5 if count >= 10 else 0)
parameters:
  total: { price: 4, count: 12 }
