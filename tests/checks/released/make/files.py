#!/usr/bin/env python3
"""Makes the data set of a flow that follows logs and watches a folder. Usage: files.py PROGRAM FOLDER"""

import json
import subprocess
import sys
import time
from pathlib import Path

FLOW = """\
format: "2.0"
name: files
nodes:
  read: { type: JSONLinesReader, config: { file_path: "logs/*.log", follow: true } }
  write: { type: CSVWriter, from: read, config: { file_path: "{{ day }}.csv", append: true } }
  watch: { type: DirectoryReader, config: { directory_path: in, watch: true, every: 0.1, settle: 0.1 } }
  seen: { type: CSVWriter, from: watch, config: { file_path: seen.csv, append: true, columns: [file_name] } }
"""

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
(folder / "logs").mkdir(parents=True)
(folder / "in").mkdir()
(folder / "flow.yaml").write_text(FLOW)
(folder / "in/old.txt").write_text("old")
(folder / "logs/a.log").write_text('{"day": "mo", "n": 1}\n{"day": "mo", ')
(folder / "logs/b.log").write_text('{"day": "tu", "n": 2}\n')
# An archive keeps only whole seconds.
subprocess.run(["touch", "-d", "2026-03-02T08:00:00Z", folder / "in/old.txt"], check=True)
with subprocess.Popen([program, "flow", "run", "flow.yaml"], cwd=folder) as flow:
    time.sleep(3)
    flow.kill()
expected = {
    "kind": "files",
    "formats": {"file-position": "1.2"},
    "appended": {"logs/a.log": '"n": 3}\n', "logs/b.log": '{"day": "tu", "n": 4}\n', "in/new.txt": "new"},
    "written": {
        "mo.csv": "day,n\nmo,1\nmo,3\n",
        "tu.csv": "day,n\ntu,2\ntu,4\n",
        "seen.csv": "file_name\nold.txt\nnew.txt\n",
    },
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
