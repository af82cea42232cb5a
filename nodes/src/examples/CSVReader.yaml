# Reads a table with typed numbers. The zip codes stay text.
#
#   $ printf 'city,zip,orders\nDresden,01067,12\nKiel,24103,7\n' > cities.csv
format: "2.0"
nodes:
  read:
    type: CSVReader
    config:
      file_path: cities.csv
      infer_types: true
      types: { zip: text }
