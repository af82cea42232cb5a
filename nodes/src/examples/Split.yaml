# Turns each line of an order into an item, which keeps the number of the order.
format: "2.0"
nodes:
  lines:
    type: Split
    config:
      data: [{ order: 17, lines: [{ part: bolt }, { part: nut }] }]
      list: lines
      keep: [order]
