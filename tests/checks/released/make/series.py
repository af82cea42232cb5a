#!/usr/bin/env python3
"""Makes the data set of `Detect`, `Forecast` and the detectors of a monitor. Usage: series.py PROGRAM FOLDER"""

import json
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from kx import Host, until  # noqa: E402

FLOW = """\
format: "2.0"
name: series
nodes:
  read: { type: JSONLinesReader, config: { file_path: ovens.jsonl, follow: true } }
  watch: { type: Detect, from: read, config: { key: oven, time: at, value: celsius } }
  alarms: { type: CSVWriter, from: watch.alarms, config: { file_path: alarms.csv, append: true, columns: [celsius] } }
  meter: { type: JSONLinesReader, config: { file_path: meter.jsonl, follow: true } }
  ahead: { type: Forecast, from: meter, config: { time: at, value: celsius, every: 1d } }
  times: { type: CSVWriter, from: ahead.forecasts, config: { file_path: times.csv, append: true, columns: [time] } }
"""
SAMPLE = {"operation": "record_metric", "edge_node": "press", "metric_type": "throughput"}
RECORD = {
    "format": "2.0",
    "name": "record",
    "inputs": {"value": {"type": "number", "required": True, "to": "sample.value"}},
    "nodes": {"sample": {"type": "EdgeMonitoring", "config": SAMPLE}},
}
CONFIG = '[host]\ndata = "data"\n[monitor]\ninterval_s = 0\nkeep_days = 3660\n'
UNUSUAL = {180: 120, 310: 121, 350: 400}


def readings(*minutes: int) -> str:
    items = [{"oven": "a", "at": 1772409600 + n * 60, "celsius": UNUSUAL.get(n, 200 + n * n % 7)} for n in minutes]
    return "".join(json.dumps(item) + "\n" for item in items)


program = str(Path(sys.argv[1]).resolve())
folder = Path(sys.argv[2]).resolve()
folder.mkdir(parents=True)
(folder / "host.toml").write_text(CONFIG)
with Host(program, folder, "--config", "host.toml") as host:
    host.do("PUT", "/workflows/record", RECORD)
    for number in range(200):
        host.do("POST", "/workflows/record/execute", {"inputs": {"value": number * 7919 % 101}})
    host.stop()
(folder / "host.log").unlink()

(folder / "flow.yaml").write_text(FLOW)
(folder / "ovens.jsonl").write_text(readings(*range(290)) + '{"oven": "a", "at": 1772420400, "no_problem": true}\n')
(folder / "meter.jsonl").write_text(readings(*range(290)))
with subprocess.Popen([program, "flow", "run", "flow.yaml"], cwd=folder) as flow:
    until("the first alarm", (folder / "alarms.csv").exists)
    time.sleep(2)
    # These readings are stored beside the snapshots.
    for name in ("ovens.jsonl", "meter.jsonl"):
        with open(folder / name, "a") as file:
            file.write(readings(*range(290, 300)))
    time.sleep(3)
    flow.kill()
(folder / "times.csv").touch()
expected = {
    "kind": "series",
    "formats": {"series-state": "1.1", "monitor-detectors": "1.1"},
    # Too few for a new detector or a new forecast. The dismissed alarm excuses the first unusual value.
    "appended": {"ovens.jsonl": readings(*range(300, 360)), "meter.jsonl": readings(1440)},
    "written": {"alarms.csv": "celsius\n120\n400\n", "times.csv": "time\n2026-03-02T04:59:00Z\n"},
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
