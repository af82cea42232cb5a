"""Independent small tasks through one Redis that syncs once a second, with few and many workers, and with Celery."""

import contextlib
import importlib.metadata
import importlib.util
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from .hosts import expect
from .processes import PROGRAM, Process, free_port, run, scratch_folder
from .table import Table

TASKS = 20_000


@contextlib.contextmanager
def start_redis(folder: Path) -> Iterator[tuple[Process, str]]:
    port = free_port()
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--appendonly", "yes"]
    with Process(command, folder) as redis:
        redis.wait_for_port(port)
        yield redis, f"redis://127.0.0.1:{port}"


def with_workers(count: int) -> dict[str, float]:
    with scratch_folder() as folder, start_redis(folder) as (redis, url), contextlib.ExitStack() as stack:
        workers = [stack.enter_context(Process([PROGRAM, "worker", "--redis", url], folder)) for _ in range(count)]
        listing = [PROGRAM, "workers", "--redis", url, "--json"]
        workers[-1].wait_until(lambda: len(json.loads(run(listing, folder).output)) == count)
        node = {"type": "Expression", "config": {"expression": "6 * 7"}}
        (folder / "tasks.json").write_text(json.dumps({"nodes": {f"n{number}": node for number in range(TASKS)}}))
        redis_before = redis.cpu_seconds()
        workers_before = sum(worker.cpu_seconds() for worker in workers)
        command = [PROGRAM, "run", "tasks.json", "--runtime", "distributed", "--redis", url, "--output", "n0.result"]
        usage = run(command, folder)
        expect(json.loads(usage.output), 42)
        return {
            "tasks/s": TASKS / usage.seconds,
            "CPU µs a task: Redis": (redis.cpu_seconds() - redis_before) / TASKS * 1e6,
            "workers": (sum(worker.cpu_seconds() for worker in workers) - workers_before) / TASKS * 1e6,
            "driver": usage.cpu_seconds / TASKS * 1e6,
        }


def with_celery() -> dict[str, float]:
    with scratch_folder() as folder, start_redis(folder) as (_, url):
        output = subprocess.check_output(
            [sys.executable, "-c", "import celery_bench; celery_bench.main()"],
            cwd="kailash-runtime/benches/distributed",
            env={**os.environ, "BROKER": url, "PYTHONDONTWRITEBYTECODE": "1"},
        )
    return {"tasks/s": float(output.split()[0])}


def measure(table: Table) -> None:
    for _ in range(table.rounds):
        for name, count in {"1 worker": 1, "4 workers": 4, "40 workers": 40}.items():
            table.add(name, with_workers(count))
        if importlib.util.find_spec("celery"):
            table.add(f"Celery {importlib.metadata.version('celery')}, 1 worker", with_celery())
        else:
            table.skipped.add("Celery")
