# Computes the revenue and the number of orders per region.
format: "2.0"
nodes:
  totals:
    type: Aggregate
    config:
      data: [{ region: north, price: 30 }, { region: south, price: 15 }, { region: north, price: 12 }]
      group_by: [region]
      metrics:
        revenue: { op: sum, field: price }
        orders: { op: count }
