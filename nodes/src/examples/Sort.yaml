# Sorts orders by price, the highest first.
format: "2.0"
nodes:
  sort:
    type: Sort
    config:
      data: [{ order: 1, price: 12 }, { order: 2, price: 30 }]
      field: price
      reverse: true
