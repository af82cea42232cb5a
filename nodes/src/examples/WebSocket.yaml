# Subscribes to a channel and waits for the first message. Needs a WebSocket server.
format: "2.0"
nodes:
  prices:
    type: WebSocket
    config:
      url: ws://127.0.0.1:8000/feed
      message: { subscribe: prices }
      message_format: json
      max_messages: 1
