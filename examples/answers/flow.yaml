# An HTTP service that returns the count, sum and mean of a list of numbers.
#
#   cargo run -- flow run examples/answers/flow.yaml
#   curl http://127.0.0.1:8091 --json '[3, 4, 8]'
#
# A request that produces no result, such as an empty list, gets status 504 after `timeout_s`.
format: "2.0"
name: answers
links: reliable
nodes:
  ask:
    type: HTTPRequests
    config: { listen: "127.0.0.1:8091", timeout_s: 5 }
  sum:
    type: Expression
    from: ask
    config:
      expression: "{'count': item.body|length, 'sum': item.body|sum, 'mean': item.body|sum / item.body|length}"
  answer:
    type: HTTPReply
    from: sum
