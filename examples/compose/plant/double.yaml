format: "2.0"
inputs: { number: { type: integer, to: double.item } }
outputs: { result: double.result }
nodes:
  double: { type: Expression, config: { expression: "2 * item" } }
