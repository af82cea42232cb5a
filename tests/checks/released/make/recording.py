#!/usr/bin/env python3
"""Makes the data set of a recording that was cut. Usage: recording.py PROGRAM FOLDER"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

FLOW = """\
format: "2.0"
name: sensor
vars: { length: 0.25 }
nodes:
  clock: { type: Timer, config: { every: 0.02 } }
  slow:
    type: PythonCode
    from: { reading: clock }
    stream: realtime
    config: { code: "result = {'tick': reading['tick'], 'work': sum(range(3_000_000)), 'raw': bytes(5000)}" }
  window:
    type: Window
    from: slow.result
    config: { length: "{{ vars.length }}", metrics: { ticks: { op: sum, field: tick } } }
  log: { type: JSONLinesLog, from: window, config: { folder: log } }
"""

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
folder.mkdir()
(folder / "flow.yaml").write_text(FLOW)
subprocess.run(
    [program, "flow", "record", "--flow", "flow.yaml", "--to", "rec", "--for", "1500ms"], cwd=folder, check=True
)
for made in ("log", "kailash-flows"):
    shutil.rmtree(folder / made)
report = json.loads(
    subprocess.check_output([program, "flow", "replay", "rec", "--flow", "flow.yaml", "--json"], cwd=folder)
)
expected = {"kind": "recording", "formats": {"recording": "1.0"}, "links": report["links"]}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
