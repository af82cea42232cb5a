#!/usr/bin/env python3
"""Makes the data set of a cluster whose placed flow has got other nodes. Usage: inherited.py PROGRAM FOLDER"""

import json
import sys
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_0_2 import placing_hosts  # noqa: E402
from kx import logged, until  # noqa: E402

TICKS = 600
LOCAL = {"hosts": ["edge-1"], "standbys": 0}
MOVABLE = {"hosts": ["edge-2", "edge-3"], "prefer": ["edge-3"]}


def document(is_changed: bool) -> dict[str, object]:
    """Returns the flow. Its changed version has a filter, and calls the counter `count` instead of `tally`."""
    counter = "count" if is_changed else "tally"
    nodes: dict[str, dict[str, object]] = {
        "clock": {"type": "Timer", "config": {"every": 0.01, "count": TICKS}},
        counter: {"type": "Counter", "from": "clock"},
        "log": {"type": "JSONLinesLog", "from": counter, "config": {"folder": "counts"}},
    }
    if is_changed:
        nodes["all"] = {"type": "Filter", "from": "clock", "config": {"condition": "tick > 0"}}
        nodes[counter] |= {"from": "all", "flow": {"former_id": "tally"}}
    place = {name: MOVABLE if name == counter else LOCAL for name in nodes}
    return {"format": "2.0", "name": "counter", "nodes": nodes, "place": place}


program, folder = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
(folder / "work").mkdir(parents=True)
counts = folder / "work/counts"

with ExitStack() as stack:
    host = placing_hosts(program, folder, stack, (1, 2, 3), is_new=True)[0]
    until("three hosts vote", lambda: [member["voter"] for member in host.get("/cluster")["members"]] == [True] * 3)
    host.do("PUT", "/workflows/counter", document(is_changed=False))
    until("the flow is deployed", lambda: host.ask("PUT", "/flows/counter", {})[0] == 200)
    until("the counter has counted", lambda: len(logged(counts)) > 50)

    host.do("PUT", "/workflows/counter", document(is_changed=True))
    host.do("PUT", "/flows/counter", {})
    counted = len(logged(counts))
    until("the changed flow counts", lambda: len(logged(counts)) > counted + 50)
    parts = {part["name"]: part for part in host.get("/flows/counter")["parts"]}
    assert parts["count"]["standbys"] == {"edge-2": "in_sync"}, parts
assert len(logged(counts)) < TICKS - 100

# With the files `origin`, the unpacked hosts would count as restored, and two of them could not elect a leader.
for file in [*folder.glob("edge-*.log"), *folder.glob("edge-*/**/origin")]:
    file.unlink()
expected = {"kind": "placed", "formats": {"placed": "1.2"}, "ticks": TICKS}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
