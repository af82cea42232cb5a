# Shows a counter at /panel/ticks of the host that runs this flow, and logs the presses of a button.
format: "2.0"
name: ticks
nodes:
  clock: { type: Timer, config: { every: 1s } }
  history: { type: History, from: clock, config: { fields: [tick] } }
  panel:
    type: Panel
    config:
      show:
        - { value: tick }
        - { chart: tick, span: 10m }
        - { button: call, label: Call the foreman }
  log: { type: JSONLinesLog, from: panel, config: { folder: presses } }
