# Makes the link for a decision, and waits for it. Run it on a host, and send `link.url` with SendEmail or HTTPRequest.
format: "2.0"
name: release
nodes:
  link:
    type: SignalLink
    config: { signal_name: decision, question: "Release batch 17?", answers: [Release, Scrap], expires: 8h }
  decision:
    type: SignalWait
    from: link
    config: { signal_name: decision, timeout_s: 28800 }
