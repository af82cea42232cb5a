# Runs a loop in which an item fails, and outputs that failure instead of failing.
format: "2.0"
nodes:
  check:
    type: PipelineLoop
    config:
      items: [{ id: 1 }]
      for_each:
        item: label.input
        output: label.output
        workflow:
          format: "1.0"
          nodes:
            label:
              type: PipelineStage
              config: { component: variable_set, settings: { name: label, value: "{{input.missing}}" } }
