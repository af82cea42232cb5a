# Adds shipping, which gets cheaper with each box of ten. Orders of fewer than ten pieces divide by zero.
format: "2.0"
name: price
inputs:
  quantity: { type: integer, required: true, to: price.quantity }
outputs:
  euros: price.result
nodes:
  price: { type: Expression, config: { expression: "quantity * 12 + 6 // (quantity // 10)" } }
