#!/usr/bin/env python3
"""Makes the data set of the entries that the defaults of 0.3.0 store. Usage: defaults.py PROGRAM FOLDER"""

import fcntl
import json
import os
import shutil
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_defaults import SIGNAL_KEY, host_with_service, ids, insert  # noqa: E402
from kx import Host, free_port, until  # noqa: E402

# Only the service knows the order of these cursors.
TICKETS = ["tk_m", "tk_x", "tk_c", "tk_q", "tk_a"]


def write_inner(root: Path, expression: str) -> None:
    """Writes the inner workflow in format 1.0, because one of 2.0 is stored with its absolute folder."""
    wait = {"type": "SignalWait", "config": {"signal_name": "count"}}
    nodes = {"first": wait, "second": wait, "counts": {"type": "Expression", "config": {"expression": expression}}}
    connections = [
        {"from": "first.signal_data", "to": "second.data"},
        {"from": "first.signal_data", "to": "counts.one"},
        {"from": "second.signal_data", "to": "counts.two"},
    ]
    (root / "inner.json").write_text(json.dumps({"format": "1.0", "nodes": nodes, "connections": connections}))


def suspend_run(host: Host, root: Path) -> str:
    """Leaves a run that has taken one of two signals, and whose `workflow_file` has changed. Returns its id."""
    write_inner(root, "[one, two]")
    config = {"workflow_file": "inner.json", "output_mapping": {"counts": "counts.result"}}
    host.do("PUT", "/workflows/outer", {"format": "2.0", "nodes": {"inner": {"type": "Workflow", "config": config}}})

    run: str = host.do("POST", "/workflows/outer/execute", {"mode": "async"})["run_id"]
    host.until(run, "suspended")
    host.do("POST", f"/runs/{run}/signal", {"name": "count", "value": 1}, headers=SIGNAL_KEY)
    host.until(run, "suspended")

    write_inner(root, "'edited'")
    return run


def start_flow(host: Host, name: str, source: dict[str, Any], folder: str, columns: dict[str, str]) -> None:
    config = {"file_path": f"{folder}/rows.csv", "append": True, "create_directories": True, "columns": columns}
    nodes = {name: source, "write": {"type": "CSVWriter", "from": name, "config": config}}
    host.do("PUT", f"/workflows/{name}", {"format": "2.0", "vars": {"service": "", "redis": ""}, "nodes": nodes})
    host.do("PUT", f"/flows/{name}", {})


def start_flows(host: Host) -> None:
    poll = {"every": 0.1, "cursor": "id"}
    query = {"connection_string": "sqlite:orders.db", "query": "select id, site from orders", "poll": poll}
    start_flow(host, "orders", {"type": "SQLDatabase", "config": query}, "{{ site }}", {"id": "id", "at": "now()"})

    request = {"url": "{{ vars.service }}", "params": {"after": "{{ cursor }}"}, "poll": poll}
    start_flow(host, "tickets", {"type": "HTTPRequest", "config": request}, "desk", {"id": "id"})

    stream = {"url": "{{ vars.redis }}", "key": "invoices"}
    start_flow(host, "invoices", {"type": "RedisReader", "config": stream}, "billed", {"id": "id"})


program, root = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
root.mkdir(parents=True)
insert(root, {2: "north", 4: "south"})

# Without a Redis the reader gets no checkpoint, so only the layout of its flow says that it is new.
with host_with_service(program, root, TICKETS[:3], free_port()) as host:
    run = suspend_run(host, root)
    start_flows(host)
    until("the first rows", lambda: ids(root, "south") and len(ids(root, "desk")) == 3)

    # A writer waits for the lock of its file's folder, so the kill comes between the two files of a batch.
    fcntl.flock(os.open(root / "south", os.O_RDONLY), fcntl.LOCK_EX)
    insert(root, {6: "north", 8: "south"})
    until("the first half of the batch", lambda: "6" in ids(root, "north"))
assert ids(root, "south") == ["4"], "the batch is complete"

# Both name the folder in which the set was made.
(root / "host.log").unlink()
shutil.rmtree(root / "data/audit")

expected = {
    "kind": "defaults",
    "formats": {"journal": "1.4", "stage-state": "1.2", "flow-layout": "1.0"},
    "run": run,
    "tickets": TICKETS,
    "written": {"north": ["2", "6", "5"], "south": ["4", "8", "9"], "desk": TICKETS, "billed": ["1-1", "2-1"]},
}
(root / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
