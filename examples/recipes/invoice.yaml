format: "2.0"
name: invoice
nodes:
  items:
    type: JSONLinesReader
    config: { file_path: items.jsonl }
  articles:
    type: Lookup
    from: items
    config:
      table:
        type: SQLDatabase
        config: { connection_string: "sqlite:articles.db", read_only: true, query: select * from articles }
      key: article
      match: number
  invoice:
    type: CSVWriter
    from: articles.found
    config:
      file_path: invoice.csv
      columns:
        order: order
        article: article
        name: name
        quantity: quantity
        total: "'%.2f' % (price * quantity / 100)"
  unknown:
    type: CSVWriter
    from: articles.missing
    config: { file_path: unknown.csv, columns: [order, article] }
