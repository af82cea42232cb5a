# Sends a command to a scale.
format: "2.0"
nodes:
  tare:
    type: SerialWriter
    config: { device: /dev/ttyUSB0, framing: { delimiter: "\r\n" }, message: T }
