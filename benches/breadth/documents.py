"""The documents and the data that the jobs share."""

import random
import time
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]

MONDAY = 1772438400  # 2026-03-02T08:00:00Z

# The start of a script that commits each step to SQLite, with full syncs.
JOURNAL = """import sqlite3
journal = sqlite3.connect('journal.db', isolation_level=None, check_same_thread=False)
journal.executescript('pragma journal_mode = wal; pragma synchronous = full; create table steps (result)')
def step(result): journal.execute('insert into steps values (?)', [json.dumps(result)]); return result
"""


def node(kind: str, source: object = None, into: object = None, **config: object) -> Json:
    """A node of a document in format 2.0."""
    keys = {"type": kind, "from": source, "into": into, "config": config}
    return {name: value for name, value in keys.items() if value is not None}


def document(**nodes: Json) -> Json:
    return {"format": "2.0", "name": "job", "nodes": nodes}


def reader() -> Json:
    return node("JSONLinesReader", file_path="in.jsonl")


def writer(source: str, **config: object) -> Json:
    return node("JSONLinesWriter", source, file_path="out.jsonl", **config)


def stamp(seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def readings(count: int, keys: int = 100) -> Iterator[Json]:
    """One reading a second from each of `keys` machines."""
    draw = random.Random(1).randrange
    for n in range(count):
        yield {"id": n, "machine": f"m{n % keys}", "at": stamp(MONDAY + n // keys), "celsius": draw(1000) / 10}
