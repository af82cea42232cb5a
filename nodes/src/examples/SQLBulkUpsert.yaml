# Creates a table, then inserts or updates its rows by key.
format: "2.0"
nodes:
  table:
    type: SQLDatabase
    config:
      connection_string: sqlite:stock.db
      query: CREATE TABLE IF NOT EXISTS stock (part TEXT PRIMARY KEY, count INTEGER)
  rows:
    type: Expression
    from: { after: table.row_count }
    config: { expression: "[{'part': 'bolt', 'count': 120}, {'part': 'nut', 'count': 80}]" }
  upsert:
    type: SQLBulkUpsert
    from: rows
    config:
      connection_string: sqlite:stock.db
      table: stock
      key_columns: [part]
