# Starts a run of the workflow `inspect` for each tick. Deploy it as a flow on a host that has that workflow.
format: "2.0"
name: tours
nodes:
  clock: { type: Timer, config: { every: 0.1, count: 3 } }
  start:
    type: StartRun
    from: clock
    config:
      workflow_name: inspect
      inputs: { tour: "{{ tick }}" }
