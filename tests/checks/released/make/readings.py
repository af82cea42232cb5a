#!/usr/bin/env python3
"""Makes the data set of the entries with which 0.3.0 reads keys, times and tables. Usage: readings.py PROGRAM FOLDER"""

import json
import shutil
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_readings import QUARTERS, append, meter_readings, newest, start_host, written  # noqa: E402
from kx import Host, kailash, same, until  # noqa: E402

# The gate keeps the rows that are marked `later` while the file `hold` exists.
GATE = """\
import os, time

def gate(item):
    while item["later"] and os.path.exists("hold"):
        time.sleep(0.02)
    return item
"""
OCTOBER_FIRST = 1_759_276_800

Rows = list[dict[str, Any]]


def node(node_type: str, source: Any = None, **config: Any) -> dict[str, Any]:
    return {"type": node_type, "config": config} | ({"from": source} if source else {})


def writer(name: str, source: str, *columns: str) -> dict[str, Any]:
    config = {"file_path": f"out/{name}.jsonl", "append": True}
    return {f"{name}_log": node("JSONLinesWriter", source, **config, **({"columns": columns} if columns else {}))}


def gated_file(root: Path, name: str, earlier: Rows, later: Rows) -> dict[str, Any]:
    """Writes a file, and returns its reader and the node `gate`, which only the `earlier` rows pass."""
    append(root / name, [row | {"later": False} for row in earlier] + [row | {"later": True} for row in later])
    gate = node("Python", "read", path="gate.py", entry="gate") | {"stream": {"qos": "durable", "capacity": 1}}
    return {"read": node("JSONLinesReader", file_path=name), "gate": gate}


def start_flow(host: Host, name: str, nodes: dict[str, Any]) -> None:
    host.do("PUT", f"/workflows/{name}", {"format": "2.0", "nodes": nodes})
    host.do("PUT", f"/flows/{name}", {})


def until_taken(host: Host, flow: str, name: str, count: int) -> None:
    """Waits for a node that emits nothing yet. The flows that start after it give it the time to commit."""

    def has_taken() -> bool:
        return any(one["node"] == name and one["taken"] == count for one in host.get(f"/flows/{flow}")["nodes"])

    until(f"{name} has taken {count} items", has_taken)


def summarise_day(program: str, root: Path) -> Any:
    """Leaves only the summaries of a day. Returns the statistics that its samples have given."""
    samples = [{"time": OCTOBER_FIRST + n, "value": 100 + n * n % 997 / 10} for n in range(3600)]
    append(root / "import.jsonl", [sample | {"name": "oven.celsius"} for sample in samples])

    with start_host(program, root) as host:
        nodes = {"read": node("JSONLinesReader", file_path="import.jsonl"), "history": node("History", "read")}
        start_flow(host, "import", nodes)
        until("the import ends", lambda: host.get("/flows/import")["status"] == "ended")
        quarters = host.get(QUARTERS)
        host.do("DELETE", "/flows/import")
        host.do("DELETE", "/workflows/import")
        host.stop()

    (root / "import.jsonl").unlink()
    return quarters


def seal_future_sample(program: str, root: Path) -> None:
    """Seals a sample of a wrong clock and a present one. The limit of the size then summarises the oldest day."""
    levels = {"2200-01-01T00:00:00Z": 99, "2025-10-20T00:00:00Z": 12}
    append(root / "readings.jsonl", [{"name": "tank.level", "time": at, "value": n} for at, n in levels.items()])

    with start_host(program, root, "history.max_bytes=3000") as host:
        read = node("JSONLinesReader", file_path="readings.jsonl", follow=True)
        start_flow(host, "store", {"read": read, "history": node("History", "read", timezone="Europe/Vienna")})
        until("the history has the level", lambda: newest(host, "tank.level") == 12)
        kailash(program, "flow", "stop", "store", "--url", f"http://127.0.0.1:{host.port}", cwd=root)
        until("the day is summarised", lambda: list((root / "data/history").glob("2025-10-01.*.summaries")))
        host.stop()


def store_first_pass(host: Host, root: Path) -> None:
    host.do("PUT", "/flows/store", {})
    append(root / "readings.jsonl", meter_readings({"01:30": 1, "02:00": 2, "02:30": 3}))
    until("the history has the first pass", lambda: newest(host, "meter.kwh") == 3)


def start_parts(host: Host, root: Path) -> None:
    """In a state of 0.2.0, `1.10` would inherit from `1.1`. Only the stored sums show that `Total` is one."""
    earlier = [{"position": position, "kg": kg} for position, kg in [("1.1", 1), ("2.1", 2), ("2.10", 4)]]
    later = [{"position": position, "kg": kg} for position, kg in [("1.10", 8), ("1.1", 16), ("2.10", 32)]]
    nodes = gated_file(root, "parts.jsonl", earlier, [*later, {"position": "all", "kg": 63, "note": "Total"}])

    nodes["counts"] = node("State", "gate", key="position", initial=0, update="state + kg")
    nodes["sums"] = node("Aggregate", "gate", group_by=["position"], metrics={"kg": {"op": "sum", "field": "kg"}})
    nodes["groups"] = node("Split", "sums")
    nodes |= writer("counts", "counts", "position", "state") | writer("sums", "groups")
    nodes |= writer("distinct", "gate", "position", "kg")
    nodes["distinct_log"]["flow"] = {"distinct": "position"}

    start_flow(host, "parts", nodes)
    until("the first parts", lambda: len(written(root, "counts")) == len(written(root, "distinct")) == 3)
    until_taken(host, "parts", "sums", 3)


def start_power(host: Host, root: Path) -> None:
    """The item without a value closes the first window, in which the gap has ended the 40 kW."""
    earlier: Rows = [{"at": at("08:00"), "kw": 40}, {"at": at("08:15"), "kw": None}, {"at": at("09:05")}]
    nodes = gated_file(root, "power.jsonl", earlier, [{"at": at("09:30"), "kw": 8}, {"at": at("10:00"), "kw": 0}])

    metrics = {"kwh": {"op": "integral", "field": "kw", "unit": "1h"}}
    nodes["hours"] = node("Window", "gate", time="at", length="1h", lateness=0, metrics=metrics)
    start_flow(host, "power", nodes | writer("energy", "hours.windows", "start", "kwh"))
    until("the first window", lambda: written(root, "energy"))


def start_ovens(host: Host, root: Path) -> None:
    """Both presses wait for the sensor, whose reading lies between them."""
    presses = [{"at": at("08:00"), "start": True}, {"at": at("08:20"), "stop": True}]
    append(root / "buttons.jsonl", [press | {"oven": "a"} for press in presses])
    nodes = gated_file(root, "sensors.jsonl", [], [{"oven": "a", "at": at("08:10"), "celsius": 205}])

    rows = [("idle", "heat", "start"), ("heat", "bake", "celsius >= 200"), ("bake", "idle", "stop")]
    transitions = [{"from": before, "to": after, "when": when} for before, after, when in rows]
    nodes["buttons"] = node("JSONLinesReader", file_path="buttons.jsonl")
    nodes["steps"] = node("StateMachine", ["buttons", "gate"], key="oven", time="at", transitions=transitions)
    start_flow(host, "ovens", nodes | writer("steps", "steps", "since", "state"))
    until_taken(host, "ovens", "steps", 2)


def start_scale(host: Host, root: Path) -> None:
    """Rotates a followed file as `copytruncate` does, so that it has no header."""
    log = root / "scale.csv"
    log.write_text("at,kg\n08:00,4\n")
    start_flow(host, "scale", {"read": node("CSVReader", file_path=log.name, follow=True)} | writer("weights", "read"))
    until("the first row", lambda: written(root, "weights"))

    shutil.copy(log, root / "scale.csv.1")
    log.write_text("08:01,5\n08:02,6\n")
    until("the rows without a header", lambda: len(written(root, "weights")) == 3)


def at(clock: str) -> str:
    return f"2026-03-02T{clock}:00Z"


def table(columns: list[str], *rows: tuple[Any, ...]) -> Rows:
    return [dict(zip(columns, row)) for row in rows]


program, root = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
(root / "out").mkdir(parents=True)
quarters = summarise_day(program, root)
seal_future_sample(program, root)

(root / "gate.py").write_text(GATE)
(root / "hold").touch()
with start_host(program, root) as host:
    same(host.get(QUARTERS), quarters, "the statistics of the summaries")
    for start in (store_first_pass, start_ovens, start_parts, start_power, start_scale):
        start(host, root)
(root / "hold").unlink()
assert not written(root, "steps"), "a press has not waited"

# These name the folder in which the set was made.
(root / "host.log").unlink()
shutil.rmtree(root / "data/audit")
shutil.rmtree(root / "__pycache__", ignore_errors=True)

utc_times = ["25T23:30", "26T00:00", "26T00:30", "26T01:00", "26T01:30", "26T02:00"]
first_parts = [("1.1", 1), ("2.1", 2), ("2.10", 4), ("1.10", 8)]
expected = {
    "kind": "readings",
    "formats": {
        "ledger": "1.2",
        "stage-state": "1.2",
        "file-position": "1.3",
        "history": "2.0",
        "history-recent": "2.0",
    },
    "level": 12,
    "quarters": quarters,
    "meter": {f"2025-10-{time}:00Z": kwh for kwh, time in enumerate(utc_times, 1)},
    "written": {
        "counts": table(["position", "state"], *first_parts, ("1.1", 17), ("2.10", 36), ("all", 63)),
        "distinct": table(["position", "kg"], *first_parts, ("all", 63)),
        "sums": table(["position", "kg"], ("1.1", 17), ("2.1", 2), ("2.10", 36), ("1.10", 8)),
        "energy": table(["start", "kwh"], (at("08:00"), 10.0), (at("09:00"), 4.0)),
        "steps": table(["since", "state"], (at("08:00"), "heat"), (at("08:10"), "bake"), (at("08:20"), "idle")),
        "weights": table(["at", "kg"], ("08:00", "4"), ("08:01", "5"), ("08:02", "6"), ("08:03", "7")),
    },
}
(root / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
