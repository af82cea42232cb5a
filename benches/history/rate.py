"""The samples a second that one core stores, in 10,000 series and with 1,000 values in an item."""

import json
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from ..suite.hosts import expect
from ..suite.processes import Usage, run, scratch_folder
from ..suite.table import Table
from . import sqlite, victoria
from .flows import INPUT_FILE, expect_samples, run_on_file
from .readings import VALUES, Readings
from .scale import Scale

ONE_CORE = ("taskset", "-c", str(min(os.sched_getaffinity(0))))


@contextmanager
def folder_with(lines: Iterable[bytes]) -> Iterator[Path]:
    with scratch_folder() as folder:
        with (folder / INPUT_FILE).open("wb") as file:
            file.writelines(lines)

            # Otherwise the first sync of the contender might wait for this file.
            file.flush()
            os.fsync(file.fileno())
        yield folder


def floor(readings: Readings) -> Usage:
    with folder_with(readings.json_lines()) as folder:
        usage = run_on_file(folder, {"type": "Filter", "config": {"condition": "name == ''"}}, "durable", *ONE_CORE)
    expect(max(node["taken"] for node in json.loads(usage.output)["nodes"]), readings.count)
    return usage


def in_kailash(readings: Readings, **link: object) -> Usage:
    sink: dict[str, object] = {"type": "History", "stream": {"qos": "durable", **link}, "config": {"value": "item"}}
    with folder_with(readings.json_lines()) as folder:
        usage = run_on_file(folder, sink, "durable", *ONE_CORE)
    expect_samples(usage, readings.count * VALUES)
    return usage


def in_victoria(readings: Readings) -> Usage:
    with folder_with(readings.influx_lines()) as folder, victoria.start(folder, *ONE_CORE) as server:
        started = time.perf_counter()
        with (folder / INPUT_FILE).open("rb") as file:
            server.post("/write", iter(lambda: file.read(1 << 20), b""))
        server.flush(readings.count * VALUES)

        # The stop counts, because only then are all samples on the disk. Its counters end with the process.
        cpu_seconds, megabytes = server.process.cpu_seconds(), server.process.megabytes("VmHWM")
        server.stop()
        return Usage(cpu_seconds, time.perf_counter() - started, megabytes, "")


def in_sqlite(readings: Readings, key: str) -> Usage:
    with folder_with(readings.json_lines()) as folder:
        return run([*ONE_CORE, *sqlite.command(INPUT_FILE, key)], folder)


def measure(table: Table, scale: Scale) -> None:
    def add(row: str, items: int, usage: Usage) -> None:
        samples = items * VALUES
        cells = {
            "samples/s": samples / usage.seconds,
            "CPU ns a sample": usage.cpu_seconds / samples * 1e9,
            "peak MB": usage.peak_megabytes,
            "million samples": samples / 1e6,
        }
        table.add(row, cells)

    readings, fewer = Readings(scale.rate_items), Readings(scale.sqlite_items)
    for _ in range(table.rounds):
        add("floor: the flow with a `Filter` that drops all", readings.count, floor(readings))
        add("Kailash", readings.count, in_kailash(readings))
        add("Kailash, a link with `capacity: 16`", readings.count, in_kailash(readings, capacity=16))
        if victoria.is_installed(table):
            add("VictoriaMetrics", readings.count, in_victoria(readings))
        for order, key in sqlite.KEYS.items():
            add(f"SQLite, {order}", fewer.count, in_sqlite(fewer, key))
