format: "2.0"
name: orders
nodes:
  arrived:
    type: DirectoryReader
    config: { directory_path: in, pattern: "*.csv", watch: true }
  read:
    type: CSVReader
    from: arrived
    into: order
    config: { file_path: "{{ file_path|safe }}" }
    flow: { on_error: output }
  store:
    type: CSVWriter
    from: read
    config: { file_path: orders.csv, append: true, data: "{{ order }}" }
  done: { type: MoveFile, from: read, config: { to: done/ } }
  failed: { type: MoveFile, from: read.error.item, config: { to: failed/ } }
