# Reads a file of settings.
#
#   $ echo '{"site": "north", "limit": 30}' > settings.json
format: "2.0"
nodes:
  read:
    type: JSONReader
    config:
      file_path: settings.json
