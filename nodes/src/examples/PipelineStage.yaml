# Runs the component `json_transform` of a FlowMason pipeline, with a template in its settings.
format: "2.0"
nodes:
  paid:
    type: PipelineStage
    config:
      component: json_transform
      settings:
        data: "{{input.orders}}"
        jmespath_expression: "[?paid].id"
parameters:
  paid:
    input: { orders: [{ id: 1, paid: true }, { id: 2, paid: false }] }
