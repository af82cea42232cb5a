# A flow that confirms each order with status 201. Start it with `kailash flow run`, then:
#
#   curl http://127.0.0.1:8091/orders --json '{"part": "bolt"}'
format: "2.0"
links: reliable
nodes:
  orders:
    type: HTTPRequests
    config: { listen: "127.0.0.1:8091", path: /orders }
  confirm:
    type: Expression
    from: orders
    config: { expression: "{'ordered': item.body.part}" }
  reply:
    type: HTTPReply
    from: confirm
    config:
      status: 201
