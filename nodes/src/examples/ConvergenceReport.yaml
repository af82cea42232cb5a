# Reports whether a score has reached 0.9.
format: "2.0"
nodes:
  report:
    type: ConvergenceReport
    config:
      value: 0.93
      criterion: { mode: threshold, threshold: 0.9 }
