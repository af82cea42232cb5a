# Writes rows to a file in a new folder.
format: "2.0"
nodes:
  write:
    type: CSVWriter
    config:
      file_path: reports/stock.csv
      create_directories: true
      data: [{ part: bolt, count: 120 }, { part: nut, count: 80 }]
