# Creates a table, then inserts or updates its rows by key.
format: "1.0"
nodes:
  table:
    type: SQLDatabase
    config:
      connection_string: sqlite:stock.db
      query: CREATE TABLE IF NOT EXISTS stock (part TEXT PRIMARY KEY, count INTEGER)
  rows:
    type: Expression
    config: { expression: "[{'part': 'bolt', 'count': 120}, {'part': 'nut', 'count': 80}]" }
  upsert:
    type: SQLBulkUpsert
    config:
      connection_string: sqlite:stock.db
      table: stock
      key_columns: [part]
connections:
  - { from: table.row_count, to: rows.after }
  - { from: rows.result, to: upsert.rows }
