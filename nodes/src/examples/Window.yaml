# Forms sliding windows of three readings.
format: "2.0"
nodes:
  windows:
    type: Window
    config:
      data: [20, 21, 23, 26]
      size: 3
      step: 1
      partial: false
