# Finds the one unusual temperature in the log of an oven.
#   $ (echo at,celsius; for n in $(seq 200); do echo $((1772409600 + n * 60)),$((n == 180 ? 290 : 200 + n * n % 7)); done) > oven.csv
format: "2.0"
nodes:
  read: { type: CSVReader, config: { file_path: oven.csv } }
  watch: { type: Detect, from: read, config: { value: celsius, time: at } }
