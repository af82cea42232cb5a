# Forecasts the next six hours of a meter from ten days.
#   $ (echo at,kw; for n in $(seq 240); do echo $((1772409600 + n * 3600)),$((n % 24 < 4 ? 10 : 50)); done) > meter.csv
format: "2.0"
nodes:
  read: { type: CSVReader, config: { file_path: meter.csv } }
  ahead: { type: Forecast, from: read, config: { value: kw, time: at, horizon: 6h } }
