# Reports which of two scores have reached their thresholds.
format: "2.0"
nodes:
  check:
    type: MultiCriteriaConvergence
    config:
      metrics: { precision: 0.95, recall: 0.7 }
      criteria:
        precision: { threshold: 0.9 }
        recall: { threshold: 0.8 }
