# A flow that confirms each order with status 201. Start it with `kailash flow run`, then:
#
#   curl http://127.0.0.1:8091/orders --json '{"part": "bolt"}'
format: "1.0"
nodes:
  orders:
    type: HTTPRequests
    config: { listen: "127.0.0.1:8091", path: /orders }
  confirm:
    type: Expression
    config: { expression: "{'ordered': item.body.part}" }
  reply:
    type: HTTPReply
    config:
      status: 201
connections:
  - { from: orders.requests, to: confirm.item, stream: reliable }
  - { from: confirm.result, to: reply.data, stream: reliable }
