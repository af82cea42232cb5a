# Finds the CSV files of the last week in two folders.
#
#   $ mkdir -p inbox archive && touch inbox/orders.csv && touch -t 202001010000 archive/old.csv
format: "2.0"
nodes:
  search:
    type: FileSearch
    config:
      search_paths: [inbox, archive]
      file_patterns: ["*.csv"]
      newer_than_days: 7
