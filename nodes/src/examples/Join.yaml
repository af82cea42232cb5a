# Adds the customer's name to each order, and keeps orders of unknown customers.
format: "2.0"
nodes:
  join:
    type: Join
    config:
      left: [{ order: 1, customer: 7 }, { order: 2, customer: 9 }]
      right: [{ customer: 7, name: Ada }]
      "on": customer
      how: left
