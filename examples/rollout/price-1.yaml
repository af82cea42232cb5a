# Twelve euros a piece.
format: "2.0"
name: price
inputs:
  quantity: { type: integer, required: true, to: price.quantity }
outputs:
  euros: price.result
nodes:
  price: { type: Expression, config: { expression: "quantity * 12" } }
