# Runs an inner workflow as one node, with the input `net` and the output `gross`.
format: "2.0"
nodes:
  vat:
    type: Workflow
    config:
      net: 200
      input_mapping: { net: add.net }
      output_mapping: { gross: add.result }
      workflow:
        format: "1.0"
        nodes:
          add:
            type: Expression
            config: { expression: net + net * 19 / 100 }
