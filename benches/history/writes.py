"""What a day writes to the disk, with one item of 1,000 values and one sync a second."""

import contextlib
import os
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

from ..suite.hosts import Host, start_host
from ..suite.processes import counter, scratch_folder
from ..suite.table import Table
from ..suite.writes import FLUSHES, WRITTEN_SECTORS, device_counters
from . import sqlite, victoria
from .flows import INPUT_FILE, socket_flow
from .readings import DAY, MACHINES, Readings
from .scale import Scale

# The first item of each machine creates its series, which happens once and not each day.
FIRST_ITEMS = MACHINES
SETTLING_SECONDS = 3


@contextlib.contextmanager
def counting(table: Table, row: str, process: int, items: int) -> Iterator[None]:
    """Adds to `table` what a process and the disk write within the block, in which `items` are stored."""
    counters = Path(f"/proc/{process}/io")
    os.sync()
    written, device = counter(counters, "write_bytes"), device_counters()

    yield

    # What is still in the page cache would reach the disk later, and so belongs to these items.
    os.sync()
    device = [after - before for before, after in zip(device, device_counters())]
    cells = {
        "GB a day by the process": (counter(counters, "write_bytes") - written) / items * DAY / 1e9,
        "GB a day at the disk": device[WRITTEN_SECTORS] * 512 / items * DAY / 1e9,
        "flushes of the disk an item": device[FLUSHES] / items,
        "items": items,
    }
    table.add(row, cells)


def send_steadily(send: Callable[[bytes], object], lines: Iterable[bytes], period: float) -> None:
    """Does not catch up after a delay, because items that arrive together would share a sync."""
    due = time.monotonic()
    for line in lines:
        send(line)
        due = max(due + period, time.monotonic())
        time.sleep(max(0, due - time.monotonic()))


@contextlib.contextmanager
def counting_syncs(table: Table, row: str, process: int, items: int) -> Iterator[None]:
    """Adds the syncs of a process to `table`. The flushes of the disk also count those of other programs."""
    command = ["strace", "--follow-forks", "--summary-only", "--trace=fsync,fdatasync", f"--attach={process}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer, ThreadPoolExecutor(1) as reader:
        try:
            assert tracer.stderr
            if "attached" not in (greeting := tracer.stderr.readline()):
                raise RuntimeError(f"counting syncs needs the right to trace a process: {greeting}")

            # It reports each new thread, and would hold up the process if its pipe were full.
            summary = reader.submit(tracer.stderr.read)
            yield
        finally:
            tracer.terminate()

    calls = sum(int(line.split()[3]) for line in summary.result().splitlines() if line.endswith("sync"))
    table.add(row, {"syncs an item": calls / items})


def count_seals(host: Host) -> int:
    """The name of a block ends with the number of its last seal, from 0."""
    blocks = Path(host.process.log).parent.glob("data/history/*.samples")
    return max((int(block.stem.rpartition("-")[2]) + 1 for block in blocks), default=0)


def in_kailash(table: Table, row: str, items: int, speedup: int) -> None:
    """The interval of the syncs shrinks with that of the items, so that each item still has one sync."""
    readings = Readings(FIRST_ITEMS + items)
    lines = readings.json_lines()

    with start_host(f"disk.sync_interval_s={1 / speedup}") as host, socket_flow(host) as connection:
        connection.sendall(b"".join(islice(lines, FIRST_ITEMS)))
        time.sleep(SETTLING_SECONDS)

        # The host would close the idle connection during the run. The next call opens a new one.
        host.api.connection.close()

        process = host.process.child.pid
        with counting(table, row, process, items), counting_syncs(table, row, process, items):
            send_steadily(connection.sendall, lines, 1 / speedup)
            host.process.wait_until(lambda: stored_items(host) == readings.count)

            # The last item waits for one more sync.
            time.sleep(1 / speedup)
        table.add(row, {"seals": count_seals(host)})


def stored_items(host: Host) -> int:
    nodes = host.api.call("GET", "/flows/plant")["nodes"]
    return int(next(node["taken"] for node in nodes if node["node"] == "history"))


def in_victoria(table: Table, items: int) -> None:
    """It writes by the clock and not for each item, so only a run in real time is fair."""
    lines = Readings(FIRST_ITEMS + items).influx_lines()

    with scratch_folder() as folder, victoria.start(folder) as server:
        server.post("/write", islice(lines, FIRST_ITEMS))
        server.flush(1)
        time.sleep(2 * SETTLING_SECONDS)

        with counting(table, "VictoriaMetrics, in real time", server.process.child.pid, items):
            send_steadily(lambda line: server.post("/write", [line]), lines, 1)


def in_sqlite(table: Table, row: str, items: int, key: str) -> None:
    """It syncs once for each item at any pace, so it need not wait."""
    with scratch_folder() as folder:
        (folder / INPUT_FILE).write_bytes(b"".join(Readings(items).json_lines()))
        with counting(table, row, os.getpid(), items):
            sqlite.store_lines(folder / INPUT_FILE, key)


def measure(table: Table, scale: Scale) -> None:
    in_kailash(table, f"Kailash, {scale.speedup} times as fast", scale.written_items, scale.speedup)
    in_kailash(table, "Kailash, in real time", scale.seconds, 1)

    if victoria.is_installed(table):
        in_victoria(table, scale.seconds)
    for order, key in sqlite.KEYS.items():
        in_sqlite(table, f"SQLite, {order}", scale.sqlite_items, key)
