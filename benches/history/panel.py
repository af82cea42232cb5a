"""The time from sending an item until its value has reached each viewer of a panel."""

import contextlib
import http.client
import json
import random
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from ..suite.hosts import expect, start_host
from ..suite.processes import scratch_folder
from ..suite.table import Table
from . import victoria
from .flows import socket_flow
from .scale import Scale

VIEWERS = 20
SHOWN_VALUES = 20
RATE = 10
POLL_SECONDS = 0.1
TIMEOUT_SECONDS = 30

# Yields the number of the newest item that a viewer has, whenever it learns something.
Viewer = Iterator[int]


def arrivals(viewer: Viewer, items: int) -> list[float]:
    """Returns when each item has arrived. One that an update has skipped counts until a later one is shown."""
    times: list[float] = []
    deadline = time.perf_counter() + items / RATE + TIMEOUT_SECONDS
    for newest in viewer:
        times += [time.perf_counter()] * (newest - len(times))
        if len(times) == items or time.perf_counter() > deadline:
            break

    expect(len(times), items)
    return times


def delays(send: Callable[[int], object], viewers: list[Viewer], items: int) -> dict[str, float]:
    """Sends the items from 1 on. The viewers must have seen item 0, so that their start is not measured."""
    rng = random.Random(1)
    sent = []
    with ThreadPoolExecutor(len(viewers)) as threads:
        watching = [threads.submit(arrivals, viewer, items) for viewer in viewers]
        for number in range(1, items + 1):
            # Steady items could always meet the same phase of a timer in the server.
            time.sleep(rng.uniform(0, 2 / RATE))
            sent.append(time.perf_counter())
            send(number)

    milliseconds = [(end - start) * 1e3 for viewer in watching for start, end in zip(sent, viewer.result())]
    percentiles = statistics.quantiles(milliseconds, n=100, method="inclusive")
    return {"p50, ms": percentiles[49], "p99, ms": percentiles[98], "worst, ms": max(milliseconds)}


def read_events(port: int) -> Viewer:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", "/panels/plant/events")
        response = connection.getresponse()
        expect(response.status, 200)

        for line in response:
            if line.startswith(b"data:") and (shown := json.loads(line[5:]).get("values", {}).get("oven.v0")):
                yield int(shown["value"])


def in_kailash(items: int, *settings: str) -> dict[str, float]:
    panel = {"type": "Panel", "config": {"show": [{"value": "oven.*"}]}}

    with start_host(*settings) as host, socket_flow(host, panel=panel) as connection:

        def send(number: int) -> None:
            values = {f"v{sensor}": number for sensor in range(SHOWN_VALUES)}
            connection.sendall(json.dumps({"name": "oven", "time": time.time(), **values}).encode() + b"\n")

        send(0)
        host.process.wait_until(lambda: host.api.call("GET", "/panels")["panels"])
        viewers = [read_events(host.port) for _ in range(VIEWERS)]
        for viewer in viewers:
            expect(next(viewer), 0)
        return delays(send, viewers, items)


def in_victoria(items: int) -> dict[str, float]:
    """It pushes nothing, so the viewers poll. They use the export, because queries hide the last 30 s by default."""
    with scratch_folder() as folder, victoria.start(folder) as server:

        def send(number: int) -> None:
            fields = ",".join(f"v{sensor}={number}" for sensor in range(SHOWN_VALUES))
            server.post("/write", [f"oven {fields} {time.time_ns()}\n".encode()])

        def newest() -> int:
            lines = server.get("/api/v1/export", [("match[]", "oven_v0")]).splitlines()
            return int(max((max(json.loads(line)["values"]) for line in lines), default=-1))

        def poll() -> Viewer:
            while True:
                yield newest()
                time.sleep(POLL_SECONDS)

        send(0)
        server.flush(SHOWN_VALUES)
        server.process.wait_until(lambda: newest() == 0)
        return delays(send, [poll() for _ in range(VIEWERS)], items)


def measure(table: Table, scale: Scale) -> None:
    items = scale.seconds * RATE
    table.add("Kailash", in_kailash(items))
    table.add("Kailash, one sync a second", in_kailash(items, "disk.sync_interval_s=1"))

    if victoria.is_installed(table):
        table.add("VictoriaMetrics, polled every 100 ms", in_victoria(items))
