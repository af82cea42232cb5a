#!/usr/bin/env python3
"""Makes the data set of a flow whose keys have clocks of their own. Usage: clocks.py PROGRAM FOLDER"""

import json
import subprocess
import sys
import time
from pathlib import Path

MONDAY = 1772438400
# The gate keeps the rows that are marked `later` while the file `hold` exists.
GATE = """\
import os, time

def gate(item):
    while item["later"] and os.path.exists("hold"):
        time.sleep(0.02)
    return item
"""
# The oven, its time, its temperature and its meter. The clock of `b` is ten minutes ahead.
EARLIER = [("a", 0, 20, 100), ("b", 600, 20, 500), ("a", 60, 20, 104), ("b", 660, 90, 503), ("a", 70, 20, 60)]
# The first of these is old, and would start an alarm if the clock of `a` were lost.
LATER = [("a", 10, 90, 101), ("a", 400, 20, 65), ("b", 1000, 91, 504)]
KEYED = {
    "alarms": ("Alarm", "raised", {"when": "celsius > 80", "for": "5m"}),
    "meters": ("Changes", "changes", {"value": "kwh", "counter": True, "first": False}),
    "own": ("Window", "windows", {"length": "1m", "close_by": "key"}),
    "shared": ("Window", "windows", {"length": "1m", "lateness": "1h"}),
}


def document() -> dict[str, object]:
    nodes: dict[str, object] = {
        "read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl"}},
        "gate": {
            "type": "Python",
            "from": "read",
            "config": {"path": "gate.py", "entry": "gate"},
            "stream": {"qos": "durable", "capacity": 1},
        },
    }
    for name, (node_type, output, config) in KEYED.items():
        nodes[name] = {"type": node_type, "from": "gate", "config": config | {"key": "oven", "time": "at"}}
        writer = {"type": "JSONLinesWriter", "config": {"file_path": f"{name}.jsonl", "append": True}}
        nodes[f"{name}_log"] = writer | {"from": f"{name}.{output}"}
    return {"format": "2.0", "name": "ovens", "nodes": nodes}


program, folder = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
folder.mkdir(parents=True)
with (folder / "in.jsonl").open("w") as rows:
    for number, (oven, second, celsius, kwh) in enumerate(EARLIER + LATER):
        row = {"oven": oven, "at": MONDAY + second, "celsius": celsius, "kwh": kwh, "later": number >= len(EARLIER)}
        rows.write(json.dumps(row) + "\n")
(folder / "flow.json").write_text(json.dumps(document(), indent=1) + "\n")
(folder / "gate.py").write_text(GATE)

(folder / "hold").touch()
with subprocess.Popen([program, "flow", "run", "flow.json", "--keep", "links"], cwd=folder) as flow:
    time.sleep(8)
    assert flow.poll() is None, "the flow has ended"
    flow.kill()
(folder / "hold").unlink()

expected = {
    "kind": "clocks",
    "formats": {"timeline": "1.0"},
    "alarms": [["b", "2026-03-02T08:11:00Z"]],
    "meters": [["a", 4], ["b", 3], ["a", 65], ["b", 1]],
    "own": 7,
    "shared": 8,
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
