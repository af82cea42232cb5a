format: "2.0"
name: visits
vars:
  listen: 127.0.0.1:8091
nodes:
  gate:
    type: HTTPRequests
    config: { listen: "{{ vars.listen }}", path: /gate }
  answer: { type: HTTPReply, from: gate }
  visits:
    type: Window
    from: gate
    config:
      key: body.badge
      time: body.at
      gap: 10m
      close_by: all
      lateness: 1m
      metrics: { readings: { op: count } }
  log:
    type: JSONLinesWriter
    from: visits.windows
    config:
      file_path: visits.jsonl
      append: true
      columns: { badge: badge, from: start, to: end, readings: readings }
