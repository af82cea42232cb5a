# Moves an order into the folder `done`.
#
#   $ echo 17 > order.csv
format: "2.0"
nodes:
  move:
    type: MoveFile
    config: { file: order.csv, to: done/ }
