# Repeats a step until its score reaches 0.9.
format: "2.0"
nodes:
  improve:
    type: Expression
    config: { expression: "(1 + score|default(0)) / 2" }
  check:
    type: ConvergenceChecker
    from: improve
    config:
      mode: threshold
      threshold: 0.9
connections:
  - { from: check.value, to: improve.score, cycle: { max_iterations: 20, until: converged } }
