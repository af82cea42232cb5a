# Computes a square root by Heron's method, iterating until the result converges.
# Use another number:  kailash run workflow.yaml --param improve.number=49
format: "1.0"
name: "{{name}}"
description: A cycle that ends when its result has converged.
parameters:
  improve: { number: 2, guess: 1.0 }
nodes:
  improve:
    type: Expression
    config:
      expression: "{'guess': (guess + number / guess) / 2, 'change': guess - number / guess}"
  report:
    type: Template
    config:
      template: "The root is {{ item }}.\n"
connections:
  - from: improve.result.guess
    to: improve.guess
    cycle: { max_iterations: 50, until: "result.change|abs < 0.0000001" }
  - { from: improve.result.guess, to: report.item }
