"""The time of the query for a chart of one series with a sample each second."""

import contextlib
import json
import math
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path

from ..suite.hosts import expect, start_host
from ..suite.processes import scratch_folder
from ..suite.table import Table
from . import sqlite, victoria
from .flows import HISTORY_FOLDER, INPUT_FILE, expect_samples, run_on_file
from .readings import DAY, midnight, walk
from .scale import Scale

SERIES = "oven"
HOUR = 3600

# The lengths of the intervals of the shorter and the longer chart, as the page chooses them for a week and a year.
INTERVALS = (900, 12 * HOUR)

# A slow query is repeated less often, so that the bench ends in time.
MAX_QUERIES = 51
MIN_QUERIES = 2
PATIENCE_SECONDS = 5


@dataclass
class Samples:
    """Each of the days has the same values. No store compresses more than a day at once, so none gains by that."""

    days: range
    values: list[float]


@dataclass
class Chart:
    start: int
    end: int
    every: int


# Returns the count, the minimum, the maximum and the mean of each interval.
Query = Callable[[Chart], list[list[float]]]


def rfc3339(second: int) -> str:
    return datetime.fromtimestamp(second, timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


@contextlib.contextmanager
def in_kailash(samples: Samples, folder: Path) -> Iterator[Query]:
    tails = [f',"value":{value}}}' for value in samples.values]
    with (folder / INPUT_FILE).open("w") as file:
        for day in samples.days:
            readings = [f'{{"time":{second}{tail}' for second, tail in enumerate(tails, day)]
            file.writelines(f"[{','.join(readings[start : start + 900])}]\n" for start in range(0, DAY, 900))

    # Links in memory fill the history sooner, and leave the same blocks.
    usage = run_on_file(folder, {"type": "History", "config": {"name": f"'{SERIES}'"}}, "reliable")
    expect_samples(usage, len(samples.days) * DAY)
    (folder / INPUT_FILE).unlink()

    with start_host() as host:
        # A host opens its history at the first query.
        (folder / HISTORY_FOLDER).rename(Path(host.process.log).parent / "data/history")

        def query(chart: Chart) -> list[list[float]]:
            span = f"from={rfc3339(chart.start)}&to={rfc3339(chart.end)}&every={chart.every}"
            points = host.api.call("GET", f"/history/points?name={SERIES}&{span}")["points"]
            return [[point["count"], point["min"], point["max"], point["mean"]] for point in points]

        host.api.call("GET", "/history")
        yield query


@contextlib.contextmanager
def in_victoria(samples: Samples, folder: Path) -> Iterator[Query]:
    with victoria.start(folder) as server:
        for day in samples.days:
            server.import_series(SERIES, range(day, day + DAY), samples.values)
        server.flush(len(samples.days) * DAY)
        server.stop()

    with victoria.start(folder) as server:
        server.merge()
        functions = [f"{name}_over_time" for name in ("count", "min", "max", "avg")]

        def query(chart: Chart) -> list[list[float]]:
            # Its intervals end at their time and include it. Without `nocache`, it would repeat its last answer.
            expression = f"aggr_over_time({tuple(functions)}, {SERIES}[{chart.every}s])"
            span = {"start": chart.start + chart.every - 1, "end": chart.end - 1, "step": chart.every}
            answer = server.get("/api/v1/query_range", {"query": expression, "nocache": 1, **span}.items())

            columns = {line["metric"]["rollup"]: line["values"] for line in json.loads(answer)["data"]["result"]}
            return [[float(value) for _, value in row] for row in zip(*(columns[name] for name in functions))]

        yield query


@contextlib.contextmanager
def in_sqlite(samples: Samples, folder: Path) -> Iterator[Query]:
    with contextlib.closing(sqlite.create(folder)) as database:
        database.execute("create temporary table day (second integer primary key, value real)")
        database.executemany("insert into day values (?, ?)", enumerate(samples.values))
        for day in samples.days:
            database.execute("insert into samples select 1, ? + second, value from day", [day])
            database.commit()

        # A statement for each interval follows the key, whereas `group by` would sort all samples first.
        statement = """select count(*), min(value), max(value), avg(value) from samples
            where series = 1 and time >= ? and time < ?"""

        def query(chart: Chart) -> list[list[float]]:
            starts = range(chart.start, chart.end, chart.every)
            return [list(database.execute(statement, [start, start + chart.every]).fetchone()) for start in starts]

        yield query


def check(answer: list[list[float]], chart: Chart, samples: Samples) -> None:
    intervals = [samples.values[start : start + chart.every] for start in range(0, DAY, chart.every)]
    one_day = [[len(values), min(values), max(values), statistics.fmean(values)] for values in intervals]
    expected = one_day * ((chart.end - chart.start) // DAY)

    expect(len(answer), len(expected))
    for found, wanted in zip(answer, expected):
        if not all(map(math.isclose, found, wanted)):
            raise RuntimeError(f"an interval has {found} in place of {wanted}")


def time_queries(query: Query, chart: Chart, samples: Samples) -> list[float]:
    """Returns the seconds of each query. The first one counts too, because a viewer would wait for it."""
    times: list[float] = []
    while len(times) < MIN_QUERIES or (len(times) < MAX_QUERIES and sum(times) < PATIENCE_SECONDS):
        started = time.perf_counter()
        answer = query(chart)
        times.append(time.perf_counter() - started)

    check(answer, chart, samples)
    return times


def measure(table: Table, scale: Scale) -> None:
    end = midnight()
    samples = Samples(range(end - max(scale.chart_days) * DAY, end, DAY), walk(DAY, seed=1))

    stores = {"Kailash": in_kailash, victoria.NAME: in_victoria, "SQLite, without HTTP": in_sqlite}
    if not victoria.is_installed(table):
        del stores[victoria.NAME]

    for name, store in stores.items():
        with scratch_folder() as folder, store(samples, folder) as query:
            for days, every in zip(scale.chart_days, INTERVALS):
                times = time_queries(query, Chart(end - days * DAY, end, every), samples)
                cells = {"median": statistics.median(times), "worst": max(times)}
                table.add(name, {f"{days} days: {label}, ms": seconds * 1e3 for label, seconds in cells.items()})
