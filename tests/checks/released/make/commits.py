#!/usr/bin/env python3
"""Makes the data set of a host whose checkpoints are only in its commit log. Usage: commits.py PROGRAM FOLDER"""

import json
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "lib"))
from kx import Host, logged, until  # noqa: E402

# Enough for several commits that need no earlier one.
TICKS = 300
NAMES = ["north", "south"]


def document(name: str) -> dict[str, object]:
    total = {"key": "item.tick % 3", "initial": 0, "update": "state + 1"}
    nodes = {
        "clock": {"type": "Timer", "config": {"every": 0.01, "count": TICKS}},
        "total": {"type": "State", "from": "clock", "config": total},
        "log": {"type": "JSONLinesLog", "from": "total", "config": {"folder": name}},
    }
    return {"format": "2.0", "name": name, "nodes": nodes}


program, folder = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
folder.mkdir(parents=True)
with Host(program, folder, "--data", "data") as host:
    for name in NAMES:
        host.do("PUT", f"/workflows/{name}", document(name))
        host.do("PUT", f"/flows/{name}", {})
    until("the flows are halfway", lambda: all(len(logged(folder / name)) > TICKS / 2 for name in NAMES))
# Both name the folder in which the set was made.
(folder / "host.log").unlink()
shutil.rmtree(folder / "data/audit")

assert all(len(logged(folder / name)) < TICKS for name in NAMES), "a flow has ended"
assert not list(folder.glob("data/flows/*/links/*/*/*.log")), "a ledger has records of its own"
expected = {"kind": "commits", "formats": {"commit-log": "1.0"}, "flows": NAMES, "ticks": TICKS}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
