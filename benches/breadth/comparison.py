"""Runs jobs at a small and a ten times larger input, and puts what both sides have used into a table."""

import contextlib
import statistics
import sys
import traceback

from ..suite.processes import scratch_folder
from ..suite.table import Table
from . import databases, files, flows, hosts, loops, series, starts, state, tables, web
from .bench import Bench, Job, Skipped

MODULES = (starts, tables, files, loops, flows, state, databases, web, series, hosts)
JOBS = {job.name: job for module in MODULES for job in vars(module).values() if isinstance(job, Job)}


def run(job: Job, size: int) -> Bench:
    with scratch_folder() as folder, contextlib.ExitStack() as cleanup:
        bench = Bench(folder, cleanup)
        job.run(bench, size)
    return bench


def add_round(table: Table, job: Job, only_small: bool) -> None:
    small = run(job, job.large // 10)
    size, bench = (job.large // 10, small) if only_small else (job.large, run(job, job.large))

    cells = {
        "CPU µs each": bench.ours.cpu_seconds / size * 1e6,
        "Python, µs": bench.theirs.cpu_seconds / size * 1e6,
        "ratio": bench.ours.cpu_seconds / bench.theirs.cpu_seconds,
        "peak MB": bench.ours.peak_megabytes,
        "Python, MB": bench.theirs.peak_megabytes,
    }
    if not only_small:
        cells["growth"] = bench.ours.cpu_seconds / small.ours.cpu_seconds
    table.add(f"{job.name}, {size:,} {job.unit}", cells)


def compare(table: Table, names: list[str], only_small: bool) -> list[str]:
    """Fills `table`, with the worst ratio first. Returns the jobs that have failed."""
    failed = []
    for name in names:
        print(name, file=sys.stderr, flush=True)
        try:
            for _ in range(table.rounds):
                add_round(table, JOBS[name], only_small)
        except Skipped:
            table.skipped.add(name)
        except Exception:
            traceback.print_exc()
            failed.append(name)

    table.samples = dict(sorted(table.samples.items(), key=lambda row: -statistics.median(row[1]["ratio"])))
    return failed


def measure(table: Table) -> None:
    """All jobs, as a bench of the suite."""
    if failed := compare(table, list(JOBS), only_small=False):
        print(table.markdown())
        raise RuntimeError(f"these jobs have failed: {', '.join(failed)}")
