#!/usr/bin/env python3
"""Reads, filters, groups and writes a CSV file with Kailash and with each peer that is installed.

    benches/tables/run.py target/release/kailash --rows 10000000

The peers are Miller (`mlr`) and, if this Python can import them, DuckDB, polars and pandas. Each tool runs as a process
of its own with its default number of threads. CPU time is user plus system time, start-up included. The bench fails if
any result differs from the first one.
"""

import argparse
import csv
import importlib.metadata
import importlib.util
import itertools
import json
import math
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

CITIES = ["Wien", "Graz", "Zürich", "Berlin", "Hamburg", "Köln", "Lyon", "Milano", "Porto", "Oslo", '"Washington, DC"',
          '"Frankfurt (Oder), DE"', "San Francisco", "Rio de Janeiro", "Kraków", "Utrecht"]
STATES = ["paid"] * 6 + ["open"] * 3 + ["refunded"]


def generate(path, rows):
    """Orders of about 50 bytes, the same for each run."""
    rng = random.Random(1)
    days = [f"2026-{month:02}-{day:02}" for month in range(1, 13) for day in range(1, 29)]
    with open(path, "w", encoding="utf-8") as file:
        file.write("id,day,city,customer,status,qty,price\n")
        for first in range(0, rows, 100_000):
            count = min(100_000, rows - first)
            columns = [rng.choices(values, k=count) for values in
                       (days, CITIES, range(1, 200_001), STATES, range(1, 21), range(50, 20_000))]
            file.writelines(f"{n},{day},{city},{customer},{status},{qty},{cents // 100}.{cents % 100:02}\n"
                            for n, day, city, customer, status, qty, cents in zip(itertools.count(first), *columns))


@dataclass
class Case:
    """One pipeline in the language of each tool. Without `keys` the rows that pass are written."""

    filter: dict
    sql: str
    polars: str
    pandas: str
    miller: str
    keys: list


PRICE = ({"field": "price", "operator": ">", "value": 100}, "price > 100", "pl.col('price') > 100", "t.price > 100",
         "$price > 100")
CASES = {
    "group": Case(*PRICE, ["city"]),
    "condition": Case({"condition": "status == 'paid' and price * qty > 500"}, "status = 'paid' and price * qty > 500",
                      "(pl.col('status') == 'paid') & (pl.col('price') * pl.col('qty') > 500)",
                      "(t.status == 'paid') & (t.price * t.qty > 500)", '$status == "paid" && $price * $qty > 500',
                      ["day", "city"]),
    "many-groups": Case(*PRICE, ["customer"]),
    "write-rows": Case(*PRICE, []),
}


def kailash(program, case, stream, infer_types):
    metrics = {"n": {"op": "count"}, "total": {"op": "sum", "field": "price"}, "mean": {"op": "mean", "field": "qty"}}
    nodes = {
        "read": {"type": "CSVReader", "config": {"file_path": "in.csv", "infer_types": infer_types, "max_bytes": 1 << 40}},
        "keep": {"type": "Filter", "config": case.filter},
        "write": {"type": "CSVWriter", "config": {"file_path": "out.csv"}},
    }
    connections = [("read.data", "keep.data", stream)]
    if case.keys:
        nodes["group"] = {"type": "Aggregate", "config": {"group_by": case.keys, "metrics": metrics}}
        connections += [("keep.filtered_data", "group.data", stream), ("group.result", "write.data", False)]
    else:
        connections += [("keep.filtered_data", "write.data", stream)]
    document = {"format": "1.0", "name": "tables", "nodes": nodes,
                "connections": [{"from": a, "to": b, "stream": streams} for a, b, streams in connections]}
    path = Path(f"stream-{stream}-typed-{infer_types}.json")
    path.write_text(json.dumps(document))
    return [program, "run", str(path)]


def peers(case):
    """The name and command of each peer that is installed."""
    keys = ", ".join(case.keys)
    query = f"from 'in.csv' where {case.sql}"
    query = f"select {keys}, count(*) n, sum(price) total, avg(qty) mean {query} group by all" if keys else query
    by_polars = (f".group_by({case.keys}).agg(n=pl.len(), total=pl.col('price').sum(), mean=pl.col('qty').mean())"
                 if keys else "")
    by_pandas = (f".groupby({case.keys}, as_index=False).agg(n=('id', 'size'), total=('price', 'sum'), mean=('qty', 'mean'))"
                 if keys else "")
    scripts = {
        "duckdb": f"import duckdb; duckdb.sql(\"copy ({query}) to 'out.csv'\")",
        "polars": f"import polars as pl; pl.scan_csv('in.csv').filter({case.polars}){by_polars}.sink_csv('out.csv')",
        "pandas": f"import pandas; t = pandas.read_csv('in.csv'); t[{case.pandas}]{by_pandas}.to_csv('out.csv', index=False)",
    }
    for name, script in scripts.items():
        if importlib.util.find_spec(name):
            yield f"{name} {importlib.metadata.version(name)}", [sys.executable, "-c", script]
    if shutil.which("mlr"):
        by_miller = (f"then stats1 -a count,sum,mean -f price,qty -g {','.join(case.keys)} "
                     f"then cut -o -f {','.join(case.keys)},price_count,price_sum,qty_mean") if keys else ""
        version = subprocess.run(["mlr", "--version"], capture_output=True, text=True, check=True).stdout.strip()
        yield version, ["sh", "-c", f"exec mlr --csv filter '{case.miller}' {by_miller} in.csv > out.csv"]


def measure(command):
    """CPU seconds, wall seconds and peak megabytes of a command."""
    start = time.monotonic()
    # A child starts with the peak memory of its parent, so a fresh interpreter starts it.
    script = ("import os, sys; quiet = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)];"
              "_, status, used = os.wait4(os.posix_spawnp(sys.argv[1], sys.argv[1:], os.environ, file_actions=quiet), 0);"
              "print(used.ru_utime + used.ru_stime, used.ru_maxrss * 1024 / 1e6); sys.exit(status != 0)")
    output = subprocess.run([sys.executable, "-S", "-c", script, *command], stdout=subprocess.PIPE, check=True).stdout
    cpu, memory = map(float, output.split())
    return cpu, time.monotonic() - start, memory


def result_rows(path, is_grouped):
    with open(path, newline="", encoding="utf-8") as file:
        rows = itertools.islice(csv.reader(file), 1, None)
        yield from sorted(rows) if is_grouped else rows


def check(name, is_grouped):
    """Compares out.csv with expected.csv: groups in any order, numbers to nine digits."""
    def is_equal(a, b):
        try:
            return a == b or math.isclose(float(a), float(b), rel_tol=1e-9)
        except ValueError:
            return False

    both = result_rows("out.csv", is_grouped), result_rows("expected.csv", is_grouped)
    for found, expected in itertools.zip_longest(*both, fillvalue=[]):
        if found != expected and not (len(found) == len(expected) and all(map(is_equal, found, expected))):
            sys.exit(f"{name} wrote {found} in place of {expected}")


def run(name, case, program, with_peers):
    tools = [(f"kailash, {'streams' if stream else 'lists'}{', infer_types' if typed else ''}",
              kailash(program, case, stream, typed)) for stream in (True, False) for typed in (False, True)]
    print(f"\n{name:<32}{'CPU':>9}{'wall':>10}{'peak memory':>14}")
    for at, (tool, command) in enumerate(tools + (list(peers(case)) if with_peers else [])):
        cpu, wall, memory = measure(command)
        if at == 0:
            os.replace("out.csv", "expected.csv")
        else:
            check(tool, bool(case.keys))
            os.remove("out.csv")
        print(f"{tool:<32}{cpu:>7.2f} s{wall:>8.2f} s{memory:>11.0f} MB", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath, help="an optimised build of kailash")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--case", action="append", choices=CASES, help="may be repeated [default: all]")
    parser.add_argument("--no-peers", action="store_true")
    parser.add_argument("--data", type=os.path.abspath, help="folder that keeps generated files for later runs")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        data = Path(args.data or folder) / f"orders-{args.rows}.csv"
        if not data.exists():
            data.parent.mkdir(parents=True, exist_ok=True)
            generate(data.with_suffix(".part"), args.rows)
            data.with_suffix(".part").rename(data)
        os.symlink(data, "in.csv")
        print(f"{args.rows:,} rows, {data.stat().st_size / 1e6:.0f} MB, {os.cpu_count()} cores")
        for name in args.case or CASES:
            run(name, CASES[name], args.program, not args.no_peers)


if __name__ == "__main__":
    main()
