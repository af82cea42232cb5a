# Adds a computed field to each row.
format: "2.0"
nodes:
  totals:
    type: Map
    config:
      data: [{ price: 4, count: 3 }, { price: 10, count: 2 }]
      expression: price * count
      new_field: total
