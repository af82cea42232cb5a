"""The CPU time and the memory of a job at its usual size, and at ten times that size."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from .broker import start_broker
from .hosts import ApiClient, Host, expect, start_host
from .mqtt import relay_flow
from .processes import PROGRAM, run, scratch_folder
from .table import Table

# CPU seconds and megabytes.
Cost = tuple[float, float]

CALLERS = 10
BATCH = 1000


def cost_of(host: Host) -> Cost:
    return host.process.cpu_seconds(), host.process.megabytes("VmHWM")


def nodes(count: int) -> Cost:
    chain: dict[str, object] = {"n1": {"type": "Expression", "config": {"expression": "1"}}}
    for number in range(2, count + 1):
        chain[f"n{number}"] = {"type": "Expression", "from": f"n{number - 1}", "config": {"expression": "item + 1"}}
    with scratch_folder() as folder:
        (folder / "chain.json").write_text(json.dumps({"format": "2.0", "nodes": chain}))
        usage = run([PROGRAM, "run", "chain.json", "--output", f"n{count}.result"], folder)
    expect(json.loads(usage.output), count)
    return usage.cpu_seconds, usage.peak_megabytes


def flows(count: int) -> Cost:
    with start_broker() as port, start_host() as host:
        for number in range(count):
            host.api.deploy_flow(f"relay-{number}", relay_flow("reliable", port, 1, topics=f"in/{number}"))
        running = ["running"] * count
        host.process.wait_until(lambda: [flow["status"] for flow in host.api.call("GET", "/flows")["flows"]] == running)
        return cost_of(host)


def suspended_runs(count: int) -> Cost:
    def start_runs(api: ApiClient) -> None:
        for _ in range(count // CALLERS):
            expect(api.call("POST", "/workflows/waiting/execute", {})["status"], "suspended")

    with start_host() as host, ThreadPoolExecutor(CALLERS) as callers:
        wait = {"type": "SignalWait", "config": {"signal_name": "approved"}}
        host.api.call("PUT", "/workflows/waiting", {"format": "2.0", "nodes": {"approval": wait}})
        list(callers.map(start_runs, [ApiClient(host.port) for _ in range(CALLERS)]))
        return cost_of(host)


def window_keys(count: int) -> Cost:
    window = {"key": "key", "time": "at", "length": 60, "metrics": {"sum": {"op": "sum", "field": "value"}}}
    chain = {
        "read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl"}},
        "sum": {"type": "Window", "from": "read", "config": window},
        "write": {"type": "JSONLinesWriter", "from": "sum.windows", "config": {"file_path": "out.jsonl"}},
    }
    with scratch_folder() as folder:
        (folder / "sums.json").write_text(json.dumps({"format": "2.0", "links": "durable", "nodes": chain}))
        readings = (f'{{"key":{key},"at":{1_700_000_040 + at},"value":1}}\n' for at in range(3) for key in range(count))
        (folder / "in.jsonl").write_text("".join(readings))
        usage = run([PROGRAM, "flow", "run", "sums.json", "--quiet"], folder)
        expect((folder / "out.jsonl").read_text().count('"sum":3'), count)
    return usage.cpu_seconds, usage.peak_megabytes


def entries(count: int) -> Cost:
    with start_host() as host:
        host.api.call("PUT", "/data/stock", {})
        for first in range(0, count, BATCH):
            numbers = range(first, first + BATCH)
            writes = [{"key": f"sku-{n:010}", "put": {"name": "bolt M8", "stock": n % 1000}} for n in numbers]
            host.api.call("POST", "/data/stock/entries", {"writes": writes})
        expect(host.api.call("GET", f"/data/stock/entries/sku-{count - 1:010}")["value"]["stock"], 999)
        return cost_of(host)


JOBS: dict[str, tuple[Callable[[int], Cost], int]] = {
    "nodes in a document": (nodes, 5000),
    "MQTT flows on a host": (flows, 20),
    "suspended runs": (suspended_runs, 2000),
    "keys of a durable window": (window_keys, 10_000),
    "entries of edge data": (entries, 100_000),
}


def measure(table: Table) -> None:
    for name, (job, size) in list(JOBS.items()) * table.rounds:
        cpu, memory = job(size)
        more_cpu, more_memory = job(10 * size)
        cells = {"CPU s": cpu, "CPU s, tenfold": more_cpu, "peak MB": memory, "peak MB, tenfold": more_memory}
        table.add(f"{size:,} {name}", cells)
