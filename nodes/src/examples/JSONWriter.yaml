# Writes a report to a file in a new folder.
format: "2.0"
nodes:
  write:
    type: JSONWriter
    config:
      file_path: reports/today.json
      create_directories: true
      data: { site: north, alarms: 2 }
