# An HTTP service that returns the count, sum and mean of a list of numbers.
#
#   cargo run -- flow run examples/answers/flow.yaml
#   curl http://127.0.0.1:8091 --json '[3, 4, 8]'
#
# A request that produces no result, such as an empty list, gets status 504 after `timeout_s`.
format: "1.0"
name: answers
nodes:
  ask:
    type: HTTPRequests
    config: { listen: "127.0.0.1:8091", timeout_s: 5 }
  sum:
    type: Expression
    config:
      expression: "{'count': item.body|length, 'sum': item.body|sum, 'mean': item.body|sum / item.body|length}"
  answer:
    type: HTTPReply
connections:
  - { from: ask.requests, to: sum.item, stream: reliable }
  - { from: sum.result, to: answer.data, stream: reliable }
