# Checks the inputs of a FlowMason pipeline against its schema, and passes them on.
format: "2.0"
nodes:
  start:
    type: PipelineControl
    config:
      step: start
      settings:
        schema: { type: object, required: [city] }
        strict: true
parameters:
  start:
    input: { city: Oslo }
