format: "2.0"
name: chat
vars: { slack: "http://127.0.0.1:8000/slack", teams: "http://127.0.0.1:8000/teams", ntfy: "http://127.0.0.1:8000/ntfy" }
nodes:
  alarms: { type: TextReader, config: { file_path: alarms.log, follow: true } }
  slack:
    type: HTTPRequest
    from: alarms
    config:
      url: "{{ vars.slack }}"
      method: POST
      idempotent: true
      body: { text: "{{ item|replace('&', '&amp;')|replace('<', '&lt;')|replace('>', '&gt;') }}" }
  teams:
    type: HTTPRequest
    from: alarms
    config:
      url: "{{ vars.teams }}"
      method: POST
      idempotent: true
      body:
        type: message
        attachments:
          - contentType: application/vnd.microsoft.card.adaptive
            content: { type: AdaptiveCard, version: "1.2",
              body: [{ type: RichTextBlock, inlines: [{ type: TextRun, text: "{{ item }}" }] }] }
  ntfy:
    type: HTTPRequest
    from: alarms
    config: { url: "{{ vars.ntfy }}", method: POST, idempotent: true, data: "{{ item }}" }
