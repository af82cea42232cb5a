# Lists the CSV files of a folder.
#
#   $ mkdir -p inbox && touch inbox/orders.csv inbox/notes.txt
format: "2.0"
nodes:
  list:
    type: DirectoryReader
    config:
      directory_path: inbox
      file_patterns: ["*.csv"]
