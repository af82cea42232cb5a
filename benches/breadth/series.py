"""Jobs with the history, detection and forecasts."""

import csv
import json
import math
import random

from .bench import Bench, expect, job, rounded
from .documents import MONDAY, document, node, readings, stamp

STORE = """import csv, sqlite3
db = sqlite3.connect('history.db')
db.execute('create table samples (name, time, value real, primary key (name, time)) without rowid')
db.executemany('replace into samples values (:name, :time, :value)', csv.DictReader(open('in.csv'))); db.commit()"""
QUERY = "import csv, sqlite3\ncsv.writer(out).writerows(sqlite3.connect('history.db').execute(%r))"
RANGE = ("--folder", "kailash-history", "--from", "2026-03-02", "--to", "2026-04-01", "--csv")


def store_history(bench: Bench, size: int, series: int, timed: bool) -> None:
    bench.table(
        {"time": stamp(MONDAY + 60 * (r["id"] // series)), "name": r["machine"], "value": r["celsius"]}
        for r in readings(size, series)
    )
    store = document(read=node("CSVReader", file_path="in.csv"), store=node("History", "read"))
    expect(bench.run(store, "store.samples_written", timed=timed) == size, "another number of samples")
    bench.python(STORE, timed)


def same_history(bench: Bench, printed: str, column: str) -> None:
    ours = sorted(
        (row["name"], row["time"], rounded(row[column])) for row in csv.DictReader(printed.splitlines()) if row[column]
    )
    expect(
        ours
        == sorted((name, at, rounded(value)) for name, at, value in csv.reader(bench.text("expected.jsonl").split())),
        "other values",
    )


@job(100_000, "samples")
def history_import(bench: Bench, size: int) -> None:
    """A run that stores a CSV file of 100 series, beside SQLite."""
    store_history(bench, size, 100, True)


@job(100_000, "samples")
def history_export(bench: Bench, size: int) -> None:
    """`kailash history '*' --csv` of 100 series, beside SQLite."""
    store_history(bench, size, 100, False)
    bench.python(QUERY % "select * from samples order by time")
    same_history(bench, bench.kailash("history", "*", *RANGE), "value")


@job(3_000, "series")
def history_series(bench: Bench, size: int) -> None:
    """The mean of each of many series with 30 samples, beside SQLite."""
    store_history(bench, 30 * size, size, False)
    bench.python(
        QUERY % "select name, substr(time, 1, 10) || 'T00:00:00Z' as day, avg(value) from samples group by name, day"
    )
    same_history(bench, bench.kailash("history", "*", *RANGE[:5], "2026-03-03", "--csv", "--every", "1d"), "mean")


def daily_series(bench: Bench, size: int) -> None:
    noise = random.Random(1).gauss
    values = [50 + 10 * math.sin(k * math.tau / 1440) + noise(0, 1) + 60 * (k == size - 100) for k in range(size)]
    bench.table({"time": stamp(MONDAY + 60 * k), "value": round(value, 2)} for k, value in enumerate(values))


@job(100_000, "values")
def detect(bench: Bench, size: int) -> None:
    """`kailash detect`, beside a moving z-score, which finds much less."""
    daily_series(bench, size)
    theirs = bench.python("""
        import csv, datetime
        mean, variance = 50, 100
        for row in csv.DictReader(open('in.csv')):
            at, error = datetime.datetime.fromisoformat(row['time'][:-1]), float(row['value']) - mean
            if error * error > 36 * variance: print(row['time'])
            mean, variance = mean + error / 50, variance + (error * error - variance) / 50""")
    spike = stamp(MONDAY + 60 * (size - 100))
    expect(spike in bench.kailash("detect", "in.csv", "--json") and spike in theirs, "the spike was missed")


@job(100_000, "values")
def forecast(bench: Bench, size: int) -> None:
    """`kailash forecast`, beside the mean of each time of day, which is much simpler."""
    daily_series(bench, size)
    points = json.loads(bench.kailash("forecast", "in.csv", "--json"))["forecast"]
    bench.python("""
        import collections, csv, datetime, statistics
        slots = collections.defaultdict(list)
        for row in csv.DictReader(open('in.csv')):
            at = datetime.datetime.fromisoformat(row['time'][:-1])
            slots[at.hour, at.minute // 5].append(float(row['value']))
        for slot, values in slots.items(): emit([slot, statistics.fmean(values)])""")
    expect(57 < max(point["expected"] for point in points) < 65, "another peak")
