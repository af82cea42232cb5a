# Waits for an approval, and passes the order to `timed_out` if none arrives. Real timeouts are hours or days.
format: "2.0"
nodes:
  approval:
    type: SignalWait
    config:
      signal_name: approved
      data: { order: 17 }
      timeout_s: 0.5
      on_timeout: branch
