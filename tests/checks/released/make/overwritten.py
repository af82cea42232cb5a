#!/usr/bin/env python3
"""Makes the data set of a flow that follows unusual logs. Usage: overwritten.py PROGRAM FOLDER"""

import json
import subprocess
import sys
import time
from pathlib import Path

FLOW = """\
format: "2.0"
name: overwritten
nodes:
  read: { type: JSONLinesReader, config: { file_path: "logs/*.log", follow: true } }
  write: { type: CSVWriter, from: read, config: { file_path: "{{ day }}.csv", append: true } }
  watch: { type: DirectoryReader, config: { directory_path: in, watch: true, every: 0.1, settle: 0.1 } }
  seen: { type: CSVWriter, from: watch, config: { file_path: seen.csv, append: true, columns: [file_name] } }
"""
STEP_SECONDS = 3

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
(folder / "logs").mkdir(parents=True)
(folder / "in").mkdir()
(folder / "flow.yaml").write_text(FLOW)
(folder / "in/old.txt").write_text("old")
(folder / "logs/cr.log").write_bytes(b'{"day": "mo", "n": 1}\r{"day": "mo", "n": 2}\r')
(folder / "logs/mark.log").write_text('{"day": "tu", "n": 3}\n"end"\n')
# An archive keeps only whole seconds.
subprocess.run(["touch", "-d", "2026-03-02T08:00:00Z", folder / "in/old.txt"], check=True)

with subprocess.Popen([program, "flow", "run", "flow.yaml"], cwd=folder) as flow:
    time.sleep(STEP_SECONDS)
    with open(folder / "logs/mark.log", "r+") as log:
        log.write('{"day": "tu", "n": 3}\n{"day": "tu", "n": 4}\n"end"\n')
    time.sleep(STEP_SECONDS)
    flow.kill()

expected = {
    "kind": "files",
    "formats": {"file-position": "1.3"},
    "appended": {"logs/cr.log": '{"day": "mo", "n": 5}\r', "in/new.txt": "new"},
    "written": {
        "mo.csv": "day,n\nmo,1\nmo,2\nmo,5\n",
        "seen.csv": "file_name\nold.txt\nnew.txt\n",
        "tu.csv": "day,n\ntu,3\ntu,4\n",
    },
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
