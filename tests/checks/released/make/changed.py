#!/usr/bin/env python3
"""Makes the data set of a host whose flow was renamed and rewired. Usage: changed.py PROGRAM FOLDER"""

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from kx import Host, kailash, until  # noqa: E402

FIRST = """\
format: "2.0"
name: parts
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl, follow: true } }
  count: { type: State, from: read, config: { key: press, initial: 0, update: state + 1 } }
  log: { type: CSVWriter, from: count, config: { file_path: counts.csv, append: true, columns: [press, state] } }
  sums: { type: Window, from: read, config: { key: press, size: 3, metrics: { kg: { op: sum, field: kg } } } }
  report: { type: JSONLinesWriter, from: sums, config: { file_path: sums.jsonl, append: true, columns: [kg, most] } }
  retired: { type: Counter, from: read }
"""
SECOND = """\
format: "2.0"
name: pieces
former_name: parts
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl, follow: true } }
  heavy: { type: Filter, from: read, config: { condition: kg > 0 } }
  tally:
    type: State
    from: heavy
    config: { key: press, initial: 0, update: state + 1 }
    flow: { former_id: count, replicas: 2, partition_by: press }
  log: { type: CSVWriter, from: tally, config: { file_path: counts.csv, append: true, columns: [press, state] } }
  sums:
    type: Window
    from: read
    config: { key: press, size: 3, metrics: { kg: { op: sum, field: kg }, most: { op: max, field: kg } } }
  report: { type: JSONLinesWriter, from: sums, config: { file_path: sums.jsonl, append: true, columns: [kg, most] } }
"""
PART = '{"press": "a", "kg": 2}\n'

program, folder = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
folder.mkdir(parents=True)
(folder / "host.toml").write_text('[host]\ndata = "data"\n[monitor]\ninterval_s = 0\n')
(folder / "in.jsonl").touch()
counts = folder / "counts.csv"


def deploy_and_count(host: Host, document: str, count: int) -> None:
    (folder / "flow.yaml").write_text(document)
    kailash(program, "flow", "deploy", "flow.yaml", "--url", f"http://127.0.0.1:{host.port}", cwd=folder)
    with (folder / "in.jsonl").open("a") as parts:
        parts.write(PART)
    until("the part is counted", lambda: counts.exists() and counts.read_text().endswith(f"a,{count}\n"))


with Host(program, folder, "--config", "host.toml") as host:
    deploy_and_count(host, FIRST, 1)
    deploy_and_count(host, SECOND, 2)
    host.kill()
(folder / "host.log").unlink()

expected = {
    "kind": "changed",
    "formats": {"flow-layout": "1.0", "flows": "1.2"},
    "flow": "pieces",
    "appended": PART,
    "written": {"counts.csv": "press,state\na,1\na,2\na,3\n", "sums.jsonl": '{"kg":6,"most":2}\n'},
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
