format: "2.0"
name: errors
nodes:
  log:
    type: TextReader
    config: { file_path: app.log, follow: true, entry_start: '\d{4}-' }
  minutes:
    type: Window
    from: log
    config:
      key: { level: "item.split()[1]" }
      time: item.split()[0]
      length: 1m
      close_by: all
      lateness: 5s
      idle: 1m
      metrics: { errors: { op: count } }
  errors: { type: Filter, from: minutes.windows, config: { condition: level == 'ERROR' } }
  write:
    type: CSVWriter
    from: errors
    config: { file_path: errors.csv, append: true, columns: { minute: "start[:16]", errors: errors } }
