# A flow that adds up the numbers of each request. Start it with `kailash flow run`, then:
#
#   curl http://127.0.0.1:8091/sum --json '[3, 4, 8]'
format: "2.0"
links: reliable
nodes:
  requests:
    type: HTTPRequests
    config:
      listen: "127.0.0.1:8091"
      path: /sum
      timeout_s: 5
  sum:
    type: Expression
    from: requests
    config: { expression: "{'sum': item.body|sum}" }
  reply:
    type: HTTPReply
    from: sum
