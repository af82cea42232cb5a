format: "2.0"
name: tickets
vars: { service: "http://127.0.0.1:8000", every: 2s }
nodes:
  ask:
    type: HTTPRequest
    config:
      url: "{{ vars.service }}/tickets"
      params: { after: "{{ cursor }}" }
      auth:
        oauth2: { token_url: "{{ vars.service }}/token", client_id: gateway, client_secret: "env:TICKETS_SECRET" }
      poll: { every: "{{ vars.every }}", items: tickets, cursor: id }
  write:
    type: JSONLinesWriter
    from: ask
    config: { file_path: tickets.jsonl, append: true }
