# Reads a text in a legacy encoding.
#
#   $ printf 'Caf\351 closed\n' > notice.txt
format: "2.0"
nodes:
  read:
    type: TextReader
    config:
      file_path: notice.txt
      encoding: windows-1252
