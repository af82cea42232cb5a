#!/usr/bin/env python3
"""Compares the history of a host with SQLite, on random, disordered readings and with kills.

A flow follows a file into `History`. In each round the file grows, and the host is killed or stopped at a random
moment. Then its raw and its interval queries, through the route and through the command, must equal those of SQL.

Usage: history.py PROGRAM [ROUNDS] [SEED]
"""

from __future__ import annotations

import csv
import io
import json
import math
import os
import random
import re
import sqlite3
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections import Counter
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

Row = dict[str, Any]

# All times are microseconds since 1970.
SECOND = 1_000_000
MINUTE = 60 * SECOND
HOUR = 60 * MINUTE
DAY = 24 * HOUR
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)

DAYS = 3
READINGS_IN_A_ROUND = 400
# After this many rounds a new host begins, so that a long run also sees other holds, and sparse data again.
ROUNDS_OF_A_HOST = 24
TIMEOUT = 60  # seconds, for every wait

SERIES = ["decimal", "float", "counter", "large", "flag", "text", "mixed", "rare"]
# This series gets the items without a time. Their values count up, so a lost or a repeated one shows.
UNTIMED = "untimed"
TEXTS = ["idle", "baking", "007", 'a "quoted", text', "two\nlines", "Ofen läuft 🔥", "x" * 256]

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("KAILASH_")}

# `value` is JSON, so that it keeps its type and all its digits. `number` is what the statistics see of it.
TABLE = "create table samples (name, at, value, number, quality, primary key (name, at))"
SAMPLES = "select at, value, quality from samples where name = :name and at >= :start and at < :end order by at"
# A sample holds until the next one, but no longer than :hold. An interval sees those that hold at some time within it.
INTERVALS = """
    with recursive intervals(start, end) as (
        select :start, min(:start + :every, :end)
        union all select end, min(end + :every, :end) from intervals where end < :end),
    held as (
        select *, min(at + :hold, coalesce(lead(at) over (order by at), at + :hold)) as until
        from samples where name = :name),
    seen as (
        select *, at >= start as is_within, min(until, end) - max(at, start) as duration,
            first_value(value) over (partition by start order by at desc) as last
        from intervals left join held on at < end and until > start)
    select start,
        count(*) filter (where is_within and quality != 'bad'),
        count(*) filter (where is_within and quality = 'bad'),
        min(number) filter (where is_within),
        max(number) filter (where is_within),
        avg(number) filter (where is_within),
        sum(number * duration) / sum(duration) filter (where number is not null),
        coalesce(last, 'null'),
        coalesce(max(abs(number)), 0)
    from seen group by start order by start"""


class Host:
    """A host that runs in a folder."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.program = program
        self.folder = folder

    def start(self) -> None:
        log = self.folder / "host.log"
        command = [str(self.program), "serve", "--data", "data", "--listen", "127.0.0.1:0"]
        with log.open("wb") as file:
            self.process = subprocess.Popen(command, cwd=self.folder, env=ENVIRONMENT, stdout=file, stderr=file)

        def find_url() -> re.Match[str] | None:
            assert self.process.poll() is None, log.read_text()
            return re.search(r"^kailash serves (http://[\d.:]+).*\n", log.read_text(), re.MULTILINE)

        self.url = wait("the start of the host", find_url)[1]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0, (self.folder / "host.log").read_text()

    def command(self, *arguments: str) -> str:
        command = [str(self.program), *arguments, "--url", self.url]
        done = subprocess.run(command, cwd=self.folder, env=ENVIRONMENT, capture_output=True, timeout=TIMEOUT)
        assert done.returncode == 0, f"{arguments}: {done.stderr.decode()}"
        return done.stdout.decode()

    def get(self, path: str, **query: object) -> Any:
        with HTTP.open(f"{self.url}{path}?{urllib.parse.urlencode(query)}", timeout=TIMEOUT) as response:
            return json.load(response)

    def points(self, **query: str) -> list[Row]:
        """Returns the points of all pages of a query."""
        points: list[Row] = []
        while True:
            page = self.get("/history/points", **query)
            assert not page["damage"] and not page["has_summaries"], f"{query}: {page['damage']}"
            points += page["points"]
            if page["next"] is None:
                return points

            assert len(page["points"]) == int(query["limit"]), f"{query}: a page is not full"
            query["from"] = page["next"]


def wait(description: str, probe: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + TIMEOUT
    while not (found := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.01)
    return found


def to_text(at: int) -> str:
    return (EPOCH + timedelta(microseconds=at)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def from_text(text: str) -> int:
    seconds, _, fraction = text.removesuffix("Z").partition(".")
    return int(datetime.fromisoformat(seconds + "+00:00").timestamp()) * SECOND + int(fraction.ljust(6, "0"))


def make_value(rng: random.Random, name: str) -> object:
    values = {
        "decimal": round(rng.uniform(-40, 260), rng.randint(0, 3)),
        "float": rng.gauss(0, 1) * 10 ** rng.randint(-9, 9),
        "counter": rng.randint(-5, 1_000_000),
        "large": rng.choice([-1, 1]) * rng.choice([2**53 + rng.randint(-2, 2), rng.randrange(2**63), 2**63 - 1]),
        "flag": rng.random() < 0.5,
        "text": rng.choice(TEXTS),
    }
    return values[name] if name in values else rng.choice(list(values.values()))


def from_cell(cell: str, expected: object) -> object:
    """Reads a cell of CSV, in which only the expected value tells a text from a number."""
    if isinstance(expected, str):
        return cell
    return json.loads(cell) if cell else None


def is_same(actual: object, expected: object) -> bool:
    """Compares exactly. The history does not tell 21 from 21.0, but it does tell true from 1."""
    return actual == expected and isinstance(actual, bool) == isinstance(expected, bool)


class Trial:
    """One host, and the model of what it must have stored."""

    def __init__(self, host: Host, rng: random.Random, totals: Counter[str]) -> None:
        self.host = host
        self.rng = rng
        self.totals = totals
        self.hold = rng.choice([SECOND, 5 * MINUTE, 47 * MINUTE, 3 * HOUR, 30 * HOUR])
        # Retention keeps these samples, and no hold reaches the present. The last day is alone in its month, and the
        # others are joined to theirs.
        month = (datetime.now(timezone.utc) - timedelta(days=40)).replace(day=1)
        self.first_day = ((month - EPOCH).days - (DAYS - 1)) * DAY

        self.database = sqlite3.connect(":memory:")
        self.database.execute(TABLE)
        self.used: list[tuple[str, int]] = []
        self.untimed = 0

    def deploy(self) -> None:
        nodes = {
            "read": {"type": "JSONLinesReader", "config": {"file_path": "readings.jsonl", "follow": True}},
            "history": {"type": "History", "from": "read", "config": {"hold": self.hold // SECOND}},
        }
        document = {"format": "2.0", "name": "history", "nodes": nodes}
        (self.host.folder / "flow.json").write_text(json.dumps(document))
        (self.host.folder / "readings.jsonl").touch()
        self.host.command("flow", "deploy", "flow.json")

    def make_time(self) -> int:
        """Returns a time that is often on or just beside the border of an hour or a day."""
        at = self.rng.randrange(DAYS * DAY)
        unit = self.rng.choice([1, 1000, SECOND, SECOND, MINUTE, HOUR, DAY])
        return self.first_day + at // unit * unit + self.rng.choice([0, 0, 0, 0, 1, -1])

    def make_untimed(self) -> Row:
        self.untimed += 1
        return {"name": UNTIMED, "value": self.untimed}

    def make_reading(self) -> Row:
        """Returns a reading, and stores it in the model."""
        rng = self.rng
        if self.used and rng.random() < 0.2:
            name, at = rng.choice(self.used)
        else:
            name = "rare" if rng.random() < 0.005 else rng.choice(SERIES[:-1])
            at = self.make_time()
            self.used.append((name, at))

        quality = rng.choices(["good", "uncertain", "bad"], [8, 1, 1])[0]
        value = make_value(rng, name)
        reading = {"name": name, "value": value, "time": to_text(at), "quality": quality}

        # The value of a bad reading is not stored.
        stored = None if quality == "bad" else value
        number = float(stored) if isinstance(stored, (int, float)) else None
        row = (name, at, json.dumps(stored), number, quality)
        self.database.execute("insert or replace into samples values (?, ?, ?, ?, ?)", row)
        return reading

    def append(self, count: int) -> None:
        """Appends items. The last has no time, so its value tells when the host has read them all."""
        items = [self.make_untimed() if self.rng.random() < 0.1 else self.make_reading() for _ in range(count)]
        items.append(self.make_untimed())
        with (self.host.folder / "readings.jsonl").open("a") as file:
            file.write("".join(json.dumps(item) + "\n" for item in items))
        self.totals["items"] += len(items)

    def newest_untimed(self) -> int:
        series = self.host.get("/history", name=UNTIMED)["series"]
        return int(series[0]["value"]) if series else 0

    def play_round(self) -> None:
        rng = self.rng
        before = self.untimed
        self.append(rng.randint(1, READINGS_IN_A_ROUND))

        # The host may end before it has read the items, between showing and committing them, or after that.
        if rng.random() < 0.7:
            wait("new items", lambda: self.newest_untimed() > before)
        time.sleep(rng.choice([0, 0, rng.uniform(0, 0.02), rng.uniform(0, 0.3)]))

        # A stop seals a block for each day, and the eighth block starts a merge. A kill may interrupt either.
        ending = rng.choices(["stops", "kills", "kills while stopping"], [6, 3, 1])[0]
        self.totals[ending] += 1
        if ending == "stops":
            self.host.stop()
        if ending == "kills while stopping":
            self.host.process.terminate()
            time.sleep(rng.uniform(0, 0.05))
        self.host.kill()

        # The queries also find samples that are not sealed, and that replace sealed ones.
        self.append(rng.randint(0, READINGS_IN_A_ROUND // 4))
        self.host.start()
        wait("the last item", lambda: self.newest_untimed() == self.untimed)

        self.check_untimed()
        for name in rng.sample(SERIES, 3):
            self.check_samples(name, *self.make_range(), use_command=rng.random() < 0.1)
            self.check_intervals(name, *self.make_intervals(), use_command=rng.random() < 0.1)

    def check_everything(self) -> None:
        start = self.first_day - DAY
        end = self.first_day + (DAYS + 2) * DAY
        for name in SERIES:
            self.check_samples(name, start, end, use_command=False)
            self.check_intervals(name, start, end, HOUR, use_command=False)
        self.check_samples("mixed", start, end, use_command=True)
        self.check_intervals("mixed", start, end, 97 * MINUTE, use_command=True)

        # A block is named PERIOD.FIRST-LAST.samples after its day or month, and the seals that it holds.
        blocks = list((self.host.folder / "data/history").glob("*.samples"))
        self.totals["blocks of a month"] += sum(block.name.split(".")[0].count("-") == 1 for block in blocks)
        self.totals["merged blocks"] += sum(len(set(block.name.split(".")[1].split("-"))) > 1 for block in blocks)

    def make_range(self) -> tuple[int, int]:
        start, end = sorted([self.make_time(), self.make_time()])
        return start, end + self.rng.choice([1, HOUR, DAY])

    def make_intervals(self) -> tuple[int, int, int]:
        """Returns a start, an end and a length. Whole hours are answered from summaries, and others from samples."""
        rng = self.rng
        start, end = self.make_range()
        if rng.random() < 0.5:
            whole_end = (end // HOUR + 1) * HOUR
            return start // HOUR * HOUR, rng.choice([end, whole_end]), rng.choice([1, 2, 5, 24]) * HOUR

        every = rng.choice([7, 61, 1000, 3600, 5400, 100_003]) * SECOND
        return start, min(end, start + 150 * every), every

    def check_untimed(self) -> None:
        # The range reaches into the future, because items of one millisecond get later times to keep them apart.
        query = {"from": to_text(self.first_day), "to": to_text(self.first_day + 100 * DAY), "limit": "1000"}
        values = [point["value"] for point in self.host.points(name=UNTIMED, **query)]

        counts = Counter(values)
        wrong = {value: counts[value] for value in range(1, self.untimed + 1) if counts[value] != 1}
        assert not wrong and len(values) == self.untimed, f"items without a time are not stored once: {wrong}"

    def check_samples(self, name: str, start: int, end: int, use_command: bool) -> None:
        rows = self.database.execute(SAMPLES, {"name": name, "start": start, "end": end})
        expected = [{"time": at, "value": json.loads(value), "quality": quality} for at, value, quality in rows]

        query = {"from": to_text(start), "to": to_text(end)}
        if not use_command:
            query["limit"] = str(len(expected) // self.rng.randint(1, 4) + self.rng.randint(0, 1) or 1)
        self.compare(name, query, expected, use_command)

    def check_intervals(self, name: str, start: int, end: int, every: int, use_command: bool) -> None:
        parameters = {"name": name, "start": start, "end": end, "every": every, "hold": self.hold}
        columns = ["time", "count", "bad", "min", "max", "mean", "weighted_mean", "last", "scale"]
        expected = [dict(zip(columns, row)) for row in self.database.execute(INTERVALS, parameters)]
        for row in expected:
            row["last"] = json.loads(row["last"])

        query = {"from": to_text(start), "to": to_text(end), "every": f"{every // SECOND}s"}
        self.compare(name, query, expected, use_command)

    def compare(self, name: str, query: dict[str, str], expected: list[Row], use_command: bool) -> None:
        # The host refuses a name that it has never seen.
        if all(name != used for used, _ in self.used):
            return

        actual: list[Row]
        if use_command:
            options = [f"--{option}={value}" for option, value in query.items()]
            actual = list(csv.DictReader(io.StringIO(self.host.command("history", name, "--csv", *options))))
        else:
            actual = self.host.points(name=name, **query)

        context = f"{name} {query}, hold {self.hold // SECOND} s, {'command' if use_command else 'route'}"
        for point, row in zip(actual, expected):
            # The order of a sum changes its last digits, in proportion to its largest term.
            tolerance = row.pop("scale", 0) * 1e-12
            for column, value in row.items():
                if column == "time":
                    found: Any = from_text(point[column])
                else:
                    found = from_cell(point[column], value) if use_command else point[column]

                is_mean = column.endswith("mean") and None not in (found, value)
                agrees = math.isclose(found, value, abs_tol=tolerance) if is_mean else is_same(found, value)
                assert agrees, f"{context}: `{column}` differs\nhost:   {point}\nSQLite: {row}"

        assert len(actual) == len(expected), f"{context}: {len(actual)} points in place of {len(expected)}"
        self.totals["queries of the command" if use_command else "queries of the route"] += 1
        self.totals["points"] += len(expected)


def check(program: Path, seed: int, rounds: int, totals: Counter[str]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        host = Host(program, Path(folder))
        trial = Trial(host, random.Random(seed), totals)
        try:
            host.start()
            trial.deploy()
            for _ in range(rounds):
                trial.play_round()
            trial.check_everything()
        except Exception:
            print(f"seed {seed} has failed", (host.folder / "host.log").read_text(), sep="\n", file=sys.stderr)
            raise
        finally:
            host.kill()


def main() -> None:
    program = Path(sys.argv[1]).resolve()
    rounds = int(sys.argv[2]) if sys.argv[2:] else ROUNDS_OF_A_HOST
    first_seed = int(sys.argv[3]) if sys.argv[3:] else 1

    totals: Counter[str] = Counter()
    for seed, played in enumerate(range(0, rounds, ROUNDS_OF_A_HOST), start=first_seed):
        check(program, seed, min(ROUNDS_OF_A_HOST, rounds - played), totals)

    assert rounds < ROUNDS_OF_A_HOST or totals["merged blocks"], "no blocks were merged"
    assert rounds < ROUNDS_OF_A_HOST or totals["blocks of a month"], "no month was joined"
    counts = ", ".join(f"{count} {what}" for what, count in sorted(totals.items()))
    print(f"the history equals SQLite in {rounds} rounds: {counts}")


if __name__ == "__main__":
    main()
