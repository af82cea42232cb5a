#!/usr/bin/env python3
"""Measures what a `Python` node that does nothing adds to a flow, beside two Python processes with a pipe.

    benches/python/run.py target/release/kailash

Run it with a Python that has numpy, which the nodes use too. Each figure is the median of five runs.
"""

import importlib
import json
import multiprocessing
import statistics
import subprocess
import sys
import tempfile
import time
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

ITEMS = 500_000
FRAMES = 3_000
BATCH = 256
CODE = """
def frames(count):
    import numpy
    frame = numpy.ones((480, 640, 3), numpy.uint8)
    for _ in range(count):
        yield frame

def same(item):
    return item
"""


def python(entry: str, **arguments: int) -> dict[str, Any]:
    return {"type": "Python", "config": {"path": "nodes.py", "entry": entry, "venv": sys.prefix, **arguments}}


def flow_seconds(program: Path, folder: Path, source: dict[str, Any], count: int, has_node: bool) -> float:
    nodes = {"source": source}
    if has_node:
        nodes["same"] = python("same") | {"from": "source"}
    nodes["count"] = {"type": "Aggregate", "from": list(nodes)[-1], "config": {"metrics": {"n": {"op": "count"}}}}
    (folder / "flow.json").write_text(json.dumps({"format": "2.0", "links": "reliable", "nodes": nodes}))
    times = []
    for _ in range(5):
        report = json.loads(subprocess.check_output([program, "flow", "run", "flow.json", "--json"], cwd=folder))
        if report["results"]["count"]["result"] != [{"n": count}]:
            sys.exit(f"items are missing: {report}")
        times.append(report["duration_ms"] / 1e3)
    return float(statistics.median(times))


def echo(connection: Connection) -> None:
    while True:
        connection.send(connection.recv())


def pipe_seconds(message: Any, count: int) -> float:
    ours, theirs = multiprocessing.Pipe()
    multiprocessing.Process(target=echo, args=[theirs], daemon=True).start()
    started = time.perf_counter()
    for _ in range(count):
        ours.send(message)
        ours.recv()
    return time.perf_counter() - started


def main(program: Path, folder: Path) -> None:
    rows = [{"machine": f"press-{n % 50}", "n": n, "celsius": n / 7} for n in range(ITEMS)]
    (folder / "items.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (folder / "nodes.py").write_text(CODE)
    frame = importlib.import_module("numpy").ones((480, 640, 3), "uint8")
    reader = {"type": "JSONLinesReader", "config": {"file_path": "items.jsonl"}}
    cases = [
        ("a small item", reader, ITEMS, pipe_seconds(rows[:BATCH], ITEMS // BATCH)),
        ("a 640 x 480 frame", python("frames", count=FRAMES), FRAMES, pipe_seconds(frame, FRAMES)),
    ]
    print("| µs for | the flow with the node | without it | a round trip with `multiprocessing` |\n|---|---|---|---|")
    for name, source, count, pipe in cases:
        seconds = [flow_seconds(program, folder, source, count, has_node) for has_node in (True, False)]
        print(f"| {name} |", *(f"{total / count * 1e6:.1f} |" for total in [*seconds, pipe]))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(sys.argv[1]).resolve(), Path(temporary))
