# Passes a reading only if it differs by two degrees from the last one that passed.
format: "2.0"
nodes:
  moved:
    type: Changes
    config:
      data: [{ celsius: 20 }, { celsius: 21 }, { celsius: 23 }]
      value: celsius
      deadband: 2
