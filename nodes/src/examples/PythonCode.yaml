# Computes the median of some readings. A connection or `--param` overrides the variable.
format: "2.0"
nodes:
  median:
    type: PythonCode
    config:
      variables: { readings: [21.5, 19.0, 48.0] }
      code: |
        import statistics
        result = statistics.median(readings)
