# Runs a workflow for each reading and collects the results in order.
format: "2.0"
nodes:
  convert:
    type: ForEach
    config:
      items: [20, 25]
      item: fahrenheit.celsius
      output: fahrenheit.result
      workflow:
        format: "1.0"
        nodes:
          fahrenheit:
            type: Expression
            config: { expression: celsius * 9 / 5 + 32 }
