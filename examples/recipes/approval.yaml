format: "2.0"
name: approval
vars: { server: "smtp://127.0.0.1:2525" }
inputs: { batch: { type: integer, required: true, to: [link.batch, mail.batch] } }
outputs: { answer: { from: decision.signal_data } }
nodes:
  link:
    type: SignalLink
    config: { signal_name: decision, question: "Release batch {{ batch }}?", answers: [Release, Scrap], expires: 8h }
  mail:
    type: SendEmail
    from: { page: link }
    config:
      server: "{{ vars.server }}"
      from: Hall 2 <hall2@plant.example>
      to: quality@plant.example
      subject: Batch {{ batch }} waits for you
      text: "Please decide here: {{ page }}"
  decision:
    type: SignalWait
    from: mail.message_id
    config: { signal_name: decision, timeout_s: 8h }
