format: "2.0"
name: temperatures
nodes:
  sensors:
    type: Python
    config: { path: monitor.py, entry: Sensors, fps: 100, machines: 5, minutes: 100 }
  bands:
    type: Python
    from: sensors
    config: { path: monitor.py, entry: classify, cold: 40, hot: 80 }
  changes:
    type: Python
    from: bands
    config: { path: monitor.py, entry: ChangeDetector, key: "item[0].machine" }
  log:
    type: JSONLinesLog
    from: changes
    config: { folder: changes }
