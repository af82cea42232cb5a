# Runs a query with a named parameter. For a server, use `postgres://USER@HOST/DATABASE`, `mysql://USER@HOST/DATABASE` or `env:NAME`.
format: "2.0"
nodes:
  due:
    type: SQLDatabase
    config:
      connection_string: "sqlite::memory:"
      query: SELECT date(:ordered, '+30 days') AS due
      parameters: { ordered: "2026-03-01" }
