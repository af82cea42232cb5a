"""Reads, filters and groups orders. Each tool is a process with its default number of threads, start-up included."""

import csv
import importlib.metadata
import importlib.util
import json
import math
import random
import sys
from pathlib import Path

from .processes import PROGRAM, run, scratch_folder
from .table import Table

# The file, and its number of rows. Each has about 500 MB.
FORMATS = {"CSV": ("in.csv", 10_000_000), "JSON Lines": ("in.jsonl", 5_000_000)}
# The files repeat this many rows, because generating them all would take longer than the bench.
DISTINCT_ROWS = 200_000

CITIES = ["Wien", "Graz", "Zürich", "Berlin", "Hamburg", "Köln", "Lyon", "Milano", "Porto", "Oslo", "Kraków", "Utrecht"]
CITIES += ["Washington, DC", "Frankfurt (Oder), DE", "San Francisco", "Rio de Janeiro"]
STATES = ["paid"] * 6 + ["open"] * 3 + ["refunded"]

PEERS = {
    "DuckDB": """import duckdb, sys
duckdb.sql(f"copy (select city, count(*), sum(price), avg(qty) from '{sys.argv[1]}' "
           "where price > 100 group by all) to 'out.csv'")""",
    "polars": """import polars as pl, sys
rows = (pl.scan_csv if sys.argv[1].endswith("csv") else pl.scan_ndjson)(sys.argv[1]).filter(pl.col("price") > 100)
rows.group_by("city").agg(pl.len(), pl.col("price").sum(), pl.col("qty").mean()).sink_csv("out.csv")""",
}


def generate(path: Path, rows: int) -> None:
    rng = random.Random(1)
    orders = [
        {
            "id": 1_000_000 + number,
            "day": f"2026-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}",
            "city": rng.choice(CITIES),
            "customer": rng.randint(1, 200_000),
            "status": rng.choice(STATES),
            "qty": rng.randint(1, 20),
            "price": rng.randrange(50, 20_000) / 100,
        }
        for number in range(DISTINCT_ROWS)
    ]
    with path.open("w", encoding="utf-8") as file:
        if path.suffix == ".csv":
            print(*orders[0], sep=",", file=file)
            cells = ([f'"{cell}"' if "," in cell else cell for cell in map(str, order.values())] for order in orders)
            lines = [",".join(row) for row in cells]
        else:
            lines = [json.dumps(order, ensure_ascii=False, separators=(",", ":")) for order in orders]
        file.writelines(["\n".join(lines) + "\n"] * (rows // DISTINCT_ROWS))


def workflow(file: str) -> dict[str, object]:
    metrics = {"n": {"op": "count"}, "total": {"op": "sum", "field": "price"}, "mean": {"op": "mean", "field": "qty"}}
    nodes = {
        "read": {"type": "CSVReader" if file.endswith("csv") else "JSONLinesReader", "config": {"file_path": file}},
        "keep": {"type": "Filter", "config": {"field": "price", "operator": ">", "value": 100}},
        "group": {"type": "Aggregate", "config": {"group_by": ["city"], "metrics": metrics}},
        "write": {"type": "CSVWriter", "config": {"file_path": "out.csv"}},
    }
    connections = [
        {"from": "read.data", "to": "keep.data", "stream": True},
        {"from": "keep.filtered_data", "to": "group.data", "stream": True},
        {"from": "group.result", "to": "write.data"},
    ]
    return {"format": "1.0", "nodes": nodes, "connections": connections}


def take_result(path: Path) -> list[float]:
    """The numbers of all groups, in the order of the cities."""
    rows = sorted(csv.reader(path.read_text(encoding="utf-8").splitlines()[1:]))
    path.unlink()
    if [row[0] for row in rows] != sorted(CITIES):
        raise RuntimeError(f"these are not the groups: {rows}")
    return [float(number) for row in rows for number in row[1:]]


def measure(table: Table) -> None:
    table.skipped = {peer for peer in PEERS if not importlib.util.find_spec(peer.lower())}
    for name, (file, rows) in FORMATS.items():
        commands = {"Kailash": [PROGRAM, "run", "group.json"]}
        for peer in sorted(PEERS.keys() - table.skipped):
            commands[f"{peer} {importlib.metadata.version(peer)}"] = [sys.executable, "-c", PEERS[peer], file]
        with scratch_folder() as folder:
            generate(folder / file, rows)
            (folder / "group.json").write_text(json.dumps(workflow(file)))
            expected: list[float] = []
            for tool, command in list(commands.items()) * table.rounds:
                usage = run(command, folder)
                result = take_result(folder / "out.csv")
                expected = expected or result
                if not all(map(math.isclose, result, expected)):
                    raise RuntimeError(f"{tool} has computed {result} in place of {expected}")
                cells = {"CPU s": usage.cpu_seconds, "elapsed s": usage.seconds, "peak MB": usage.peak_megabytes}
                table.add(f"{tool}, {name}", cells)
