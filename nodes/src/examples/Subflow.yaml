# Computes the power of two heaters with nodes that are written once. They could stand in a `file` of their own.
format: "2.0"
nodes:
  heaters:
    type: Subflow
    config:
      each: [{ name: east, amperes: 2 }, { name: west, amperes: 3 }]
      document:
        vars: { amperes: { type: number } }
        nodes:
          watts: { type: Expression, config: { expression: 230 * vars.amperes } }
