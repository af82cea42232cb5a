# Calls the function as a node of a workflow: `kailash run workflow.yaml`.
format: "1.0"
nodes:
  convert:
    type: WebAssembly
    config: { module: {{module}}, data: 25 }
