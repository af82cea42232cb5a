# A flow that logs three syslog messages. Start it with `kailash flow run`, then:
#
#   logger --udp --server 127.0.0.1 --port 5514 door open
format: "2.0"
nodes:
  syslog:
    type: SocketReader
    config: { listen: "127.0.0.1:5514", protocol: udp, format: syslog, max_messages: 3 }
  log:
    type: JSONLinesWriter
    from: syslog
    config: { file_path: syslog.jsonl, columns: { text: payload.message } }
