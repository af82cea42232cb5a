# Stores the week that line.py has simulated. Each line of the file has a time, and a field for each series.
format: "2.0"
name: past
nodes:
  week: { type: JSONLinesReader, config: { file_path: past.jsonl } }
  history: { type: History, from: week, config: { value: item } }
