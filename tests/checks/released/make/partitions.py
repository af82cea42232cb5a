#!/usr/bin/env python3
"""Makes the data set of a flow whose replicas have crashed at different offsets.

Usage: partitions.py PROGRAM FOLDER FORMAT
FORMAT is the number of the program's ledgers. Before 1.2, the keys 1, 1.0 and "1" went to different replicas.
"""

import json
import subprocess
import sys
import time
from pathlib import Path

ROWS = 600
MONDAY = 1772438400
# A gate takes no item while the file `hold` exists. The link before it then fills, sooner for a replica with more keys.
GATE = """\
import os, time

def gate(item):
    while os.path.exists("hold"):
        time.sleep(0.02)
    return item
"""
METRICS = {"rows": {"op": "count"}}
KEYED = {
    "counts": ("Counter", {"key": "line"}),
    "totals": ("State", {"key": "press", "initial": 0, "update": "state + 1"}),
    "windows": ("Window", {"key": "line", "time": "at", "length": "1m", "metrics": METRICS}),
}


def row(number: int) -> dict[str, object]:
    """Returns a row whose line has three spellings, and whose press is always text."""
    line = number % 5 + 1
    spelled = (line, float(line), str(line))[number % 3]
    return {"number": number, "at": MONDAY + 2 * number, "line": spelled, "press": str(line)}


def document() -> dict[str, object]:
    nodes: dict[str, object] = {"read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl"}}}
    for name, (node_type, config) in KEYED.items():
        options = {"replicas": 3, "partition_by": config["key"]}
        nodes[name] = {"type": node_type, "from": "read", "config": config, "flow": options}
        gate = {"type": "Python", "config": {"path": "gate.py", "entry": "gate"}}
        output = f"{name}.windows" if node_type == "Window" else name
        nodes[f"{name}_gate"] = gate | {"from": output, "stream": {"qos": "durable", "capacity": 12}}
        writer = {"type": "JSONLinesWriter", "config": {"file_path": f"{name}.jsonl", "append": True}}
        nodes[f"{name}_log"] = writer | {"from": f"{name}_gate"}
    return {"format": "2.0", "name": "lines", "nodes": nodes}


program, folder, ledger_format = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve(), sys.argv[3]
folder.mkdir(parents=True)
(folder / "in.jsonl").write_text("".join(json.dumps(row(number)) + "\n" for number in range(ROWS)))
(folder / "flow.json").write_text(json.dumps(document(), indent=1) + "\n")
(folder / "gate.py").write_text(GATE)

(folder / "hold").touch()
with subprocess.Popen([program, "flow", "run", "flow.json", "--keep", "links"], cwd=folder) as flow:
    time.sleep(8)
    assert flow.poll() is None, "the flow has ended"
    flow.kill()
(folder / "hold").unlink()

expected = {"kind": "partitions", "formats": {"ledger": ledger_format, "stage-state": ledger_format}, "rows": ROWS}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
