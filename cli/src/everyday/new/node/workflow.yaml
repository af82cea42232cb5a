# Uses the node type `Vat` of src/main.rs.
# Run it with another price:  cargo run -- run workflow.yaml --param vat.net=80
format: "1.0"
name: "{{name}}"
description: The tax on a price.
nodes:
  vat:
    type: Vat
    config:
      net: 200
      rate: 0.25
  report:
    type: Template
    config:
      template: "The tax is {{ item }}.\n"
connections:
  - { from: vat.result, to: report.item }
