# Adds shipping, and counts a box that is not full.
format: "2.0"
name: price
inputs:
  quantity: { type: integer, required: true, to: price.quantity }
outputs:
  euros: price.result
nodes:
  price: { type: Expression, config: { expression: "quantity * 12 + 6 // ((quantity + 9) // 10)" } }
