# Finds the log files that are not empty, at any depth.
#
#   $ mkdir -p logs/pump && echo started > logs/pump/today.log && touch logs/empty.log
format: "2.0"
nodes:
  find:
    type: FileDiscovery
    config:
      directory_path: logs
      patterns: ["*.log"]
      min_size_bytes: 1
