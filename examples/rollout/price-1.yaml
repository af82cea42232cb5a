# Twelve euros a piece.
format: "1.1"
name: price
inputs:
  quantity: { type: integer, required: true, to: price.quantity }
outputs:
  euros: price.result
nodes:
  price: { type: Expression, config: { expression: "quantity * 12" } }
