# Passes an order on. With a quantity below 1, the run fails with the message, and a host responds with 422.
format: "2.0"
nodes:
  check:
    type: Reject
    config:
      item: { article: rope, quantity: 3 }
      when: item.quantity < 1
      message: "cannot order {{ item.quantity }} of {{ item.article }}"
