#!/usr/bin/env python3
"""Makes the data set of a recording with masked secrets. Usage: masked.py PROGRAM FOLDER"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

FLOW = """\
format: "2.0"
name: logins
nodes:
  read: { type: JSONLinesReader, config: { file_path: logins.jsonl } }
  length: { type: Expression, from: read, config: { expression: "{'letters': item.password|length}" } }
  log: { type: JSONLinesLog, from: length, config: { folder: log } }
"""

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
folder.mkdir()
(folder / "flow.yaml").write_text(FLOW)
(folder / "logins.jsonl").write_text('{"user": "ada", "password": "an example"}\n')
subprocess.run([program, "flow", "record", "--flow", "flow.yaml", "--to", "rec"], cwd=folder, check=True)
for made in ("log", "kailash-flows"):
    shutil.rmtree(folder / made, ignore_errors=True)

replay = [str(program), "flow", "replay", "rec", "--flow", "flow.yaml", "--json"]
report = json.loads(subprocess.run(replay, cwd=folder, capture_output=True, check=False).stdout)
expected = {"kind": "masked", "formats": {"recording": "1.1"}, "links": report["links"]}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
