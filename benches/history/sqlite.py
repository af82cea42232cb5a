"""Stores samples in SQLite. As a program, it stores each JSON line of a file in one synced transaction.

sqlite.py FILE KEY
"""

import json
import sqlite3
import sys
from pathlib import Path

FILE = "samples.db"

# The first key suits the chart of a series. The second only appends, which is the cheapest way to write.
KEYS = {"by series": "series, time", "by time": "time, series"}


def create(folder: Path, key: str = KEYS["by series"]) -> sqlite3.Connection:
    """Names have a table of their own, and the samples need no index beside their key, which keeps the file small."""
    database = sqlite3.connect(folder / FILE)
    database.executescript(f"""
        pragma journal_mode = wal;
        pragma synchronous = full;
        create table names (id integer primary key, name text);
        create table samples (series integer, time integer, value real, primary key ({key})) without rowid;
    """)
    return database


def add_name(database: sqlite3.Connection, name: str) -> int:
    return database.execute("insert into names (name) values (?)", [name]).lastrowid or 0


def store_lines(file: Path, key: str) -> None:
    database = create(file.parent, key)
    series_of: dict[str, list[int]] = {}

    with file.open() as lines:
        for item in map(json.loads, lines):
            machine, second = item.pop("name"), item.pop("time")
            with database:
                if machine not in series_of:
                    series_of[machine] = [add_name(database, f"{machine}.{field}") for field in item]
                rows = zip(series_of[machine], [second] * len(item), item.values())
                database.executemany("insert into samples values (?, ?, ?)", rows)
    database.close()


def command(file: str, key: str) -> list[str]:
    """Returns the command that runs `store_lines` in a process of its own, whose use can be measured."""
    return [sys.executable, __file__, file, key]


if __name__ == "__main__":
    store_lines(Path(sys.argv[1]), sys.argv[2])
