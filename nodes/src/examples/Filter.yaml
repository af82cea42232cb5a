# Keeps the readings above 30 degrees.
format: "2.0"
nodes:
  hot:
    type: Filter
    config:
      data: [{ sensor: hall, celsius: 21.5 }, { sensor: oven, celsius: 180 }]
      field: celsius
      operator: ">"
      value: 30
