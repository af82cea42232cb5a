# Fetches one row from SQLite, in the result format of the Kailash SDK for Python.
format: "2.0"
nodes:
  due:
    type: AsyncSQLDatabase
    config:
      connection_string: "sqlite::memory:"
      query: SELECT date(:ordered, '+30 days') AS due
      params: { ordered: "2026-03-01" }
      fetch_mode: one
