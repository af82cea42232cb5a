# Sends a label to a printer. Needs a TCP server.
format: "2.0"
nodes:
  label:
    type: SocketWriter
    config: { address: "127.0.0.1:9100", message: "^XA^FDorder 17^FS^XZ" }
