# Passes a command on after a fifth of a second.
format: "2.0"
nodes:
  settle:
    type: Delay
    config:
      seconds: 0.2
      data: { valve: close }
