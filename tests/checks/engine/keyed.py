#!/usr/bin/env python3
"""Compares windows and joins by key with SQLite, on random, disordered items and with kills.
Then checks all keyed nodes under outages and with skewed clocks, as keyed_outages.py describes.

Usage: keyed.py PROGRAM [CASES] [FIRST_SEED]
"""

import json
import random
import sqlite3
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from functools import partial
from pathlib import Path

import keyed_outages

ITEMS = 4000
KILLS = 4
START = 1_767_225_600

METRICS = {"n": {"op": "count"}, "sum": {"op": "sum", "field": "v"}, "max": {"op": "max", "field": "v"}}
# The newest time before each item decides whether its window of :length has closed.
JUDGED = """with judged as (
    select *, at / :length * :length as start,
        coalesce(max(at) over (order by seq rows between unbounded preceding and 1 preceding), 0) as newest
    from items)"""
# By output: the fields to compare, and the query for them.
EXPECTED = {
    "tumbling.windows": (
        "k start n sum max",
        f"""{JUDGED} select k, start, count(*), sum(v), max(v) from judged
            where start + :length + :short > newest group by 1, 2""",
    ),
    "tumbling.late": ("seq", f"{JUDGED} select seq from judged where start + :length + :short <= newest"),
    "sliding.windows": (
        "k start n sum max",
        """select k, (at / :length - back.value) * :length, count(*), sum(v), max(v)
            from items, json_each('[0, 1, 2]') as back group by 1, 2""",
    ),
    "sessions.windows": (
        "k start n sum max",
        """with paused as (select *, at - lag(at) over (partition by k order by at, seq) > :gap as is_first from items),
            numbered as (select *, total(is_first) over (partition by k order by at, seq) as session from paused)
            select k, min(at), count(*), sum(v), max(v) from numbered group by k, session""",
    ),
    "pairs.groups": (
        "a.seq b.seq",
        """select a.seq, b.seq from items a join items b on a.pair = b.pair and a.side < b.side
            where abs(a.at - b.at) <= :gap""",
    ),
    "pairs.unmatched": (
        "*.seq",
        """select a.seq from items a left join items b on a.pair = b.pair and a.side != b.side
            where b.seq is null or abs(a.at - b.at) > :gap""",
    ),
}


def make_items(rng, disorder):
    """Items in the order of their arrival. Two at most share a `pair`, on different sides."""
    keys = rng.randint(1, 40)
    items = []
    for pair in range(ITEMS // 2):
        for side in rng.choice(["ab", "ab", "ab", "a", "b"]):
            at = START + pair + rng.randrange(30)
            items.append({"k": rng.randrange(keys), "at": at, "v": rng.randint(-50, 50), "pair": pair, "side": side})
    items.sort(key=lambda item: item["at"] + rng.uniform(0, disorder))
    return [item | {"seq": seq} for seq, item in enumerate(items)]


def make_document(sizes, disorder):
    def window(**config):
        shared = {"key": "k", "time": "at", "lateness": disorder + 1, "close_by": "all", "metrics": METRICS}
        return {"type": "Window", "from": "read", "config": shared | config}

    fuse = {"streams": ["a", "b"], "key": "pair", "time": "at", "within": sizes["gap"], "lateness": disorder + 1}
    nodes = {
        "read": {"type": "JSONLinesReader", "config": {"file_path": "items.jsonl"}},
        "tumbling": window(length=sizes["length"], lateness=sizes["short"]),
        "sliding": window(length=3 * sizes["length"], every=sizes["length"]),
        "sessions": window(gap=sizes["gap"]),
        "pairs": {"type": "Fuse", "from": {"a": "a", "b": "b"}, "config": fuse},
    }
    for side in "ab":
        nodes[side] = {"type": "Filter", "from": "read", "config": {"field": "side", "value": side}}
    for output in EXPECTED:
        writer = {"type": "JSONLinesWriter", "from": output, "config": {"file_path": output}}
        nodes[output.replace(".", "_")] = writer
    return {"format": "2.0", "name": "keyed", "links": {"qos": "durable", "capacity": 50}, "nodes": nodes}


def run_with_kills(program, folder, rng):
    """Runs the flow to its end, and returns how often it was killed, each time after its output had grown."""
    watched = folder / "sliding.windows"

    def size():
        return watched.stat().st_size if watched.exists() else 0

    for kills in range(KILLS + 1):
        limit = size() + rng.randint(1, 2000)
        command = [program, "flow", "run", "flow.json", "--json"]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as child:
            while kills < KILLS and child.poll() is None and size() < limit:
                time.sleep(0.001)
            if kills < KILLS:
                child.kill()
            report = child.communicate(timeout=120)[0]
        if child.returncode >= 0:
            assert child.returncode == 0, report
            return kills
    raise AssertionError("the last start was killed")


def field(row, path):
    for step in path.split("."):
        row = next(iter(row.values())) if step == "*" else row[step]
    return int(datetime.fromisoformat(row.replace("Z", "+00:00")).timestamp()) if path == "start" else row


def check(program, seed):
    rng = random.Random(seed)
    disorder = rng.randint(20, 60)
    sizes = {"length": rng.randint(2, 30), "gap": rng.randint(2, 20), "short": rng.randint(0, 10)}
    items = make_items(rng, disorder)
    database = sqlite3.connect(":memory:")
    database.execute("create table items (k, at, v, pair, side, seq)")
    database.executemany("insert into items values (:k, :at, :v, :pair, :side, :seq)", items)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "items.jsonl").write_text("".join(json.dumps(item) + "\n" for item in items))
        (folder / "flow.json").write_text(json.dumps(make_document(sizes, disorder)))
        kills = run_with_kills(program, folder, rng)
        for output, (fields, query) in EXPECTED.items():
            rows = map(json.loads, (folder / output).read_text().splitlines())
            actual = sorted(tuple(field(row, path) for path in fields.split()) for row in rows)
            expected = sorted(database.execute(query, sizes))
            differences = sorted(set(actual) ^ set(expected))[:6]
            assert actual == expected, (
                f"seed {seed}, {output}, {sizes}: {len(actual)} of {len(expected)}, {differences}"
            )
    return kills


def main():
    program = Path(sys.argv[1]).resolve()
    cases = int(sys.argv[2]) if sys.argv[2:] else 10
    first = int(sys.argv[3]) if sys.argv[3:] else 1
    seeds = range(first, first + cases)
    # The flows with outages spend much of their time waiting, so the others run meanwhile.
    with ThreadPoolExecutor(2) as pool:
        outages = pool.map(partial(keyed_outages.check, program), seeds)
        kills = sum(check(program, seed) for seed in seeds)
        list(outages)

    assert kills, "every flow has ended before a kill"
    print(
        f"{cases} flows with {kills} kills equal SQLite, and {cases} with outages and skewed clocks equal those without"
    )


if __name__ == "__main__":
    main()
