"""Durable runs of a chain of steps with effects, on a host inside a program and in its peers.

A contender is a program of `benches/durable` with the arguments STEPS, CALLERS and SECONDS. It makes one run, prints
`bench: ready`, and waits for a line. Its callers then begin runs for that many seconds. When the last has ended, it
prints `bench: RUNS`, and waits again.
"""

import contextlib
import importlib.util
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .processes import Process, free_port, scratch_folder
from .table import Table

SECONDS = 2
SCRIPTS = Path("benches/durable").resolve()


@dataclass
class Contender:
    command: list[str]
    is_installed: bool
    needs_temporal: bool = False


def compiled(program: str) -> Contender:
    return Contender([program], bool(shutil.which(program)))


def script(name: str, package: str, needs_temporal: bool = False) -> Contender:
    is_installed = importlib.util.find_spec(package) and (not needs_temporal or shutil.which("temporal"))
    return Contender([sys.executable, "-B", str(SCRIPTS / name)], bool(is_installed), needs_temporal)


@contextlib.contextmanager
def start(contender: Contender, steps: int, callers: int, folder: Path) -> Iterator[list[Process]]:
    """Yields the process with the callers, and then its server if it has one."""
    command = [*contender.command, str(steps), str(callers), str(SECONDS)]
    with contextlib.ExitStack() as stack:
        servers = []
        if contender.needs_temporal:
            port = free_port()
            options = ["--headless", "--ip", "127.0.0.1", "--port", str(port), "--db-filename", "temporal.db"]
            servers.append(stack.enter_context(Process(["temporal", "server", "start-dev", *options], folder)))
            servers[0].wait_until(lambda: "Server:" in Path(servers[0].log).read_text())
            command.append(f"127.0.0.1:{port}")
        program = stack.enter_context(Process(command, folder, stdin=subprocess.PIPE))
        next_report(program, 0)
        yield [program, *servers]


def next_report(program: Process, index: int) -> str:
    def reports() -> list[str]:
        return re.findall(r"^bench: (\w+)\n", Path(program.log).read_text(), re.MULTILINE)

    program.wait_until(lambda: len(reports()) > index, seconds=3600)
    return reports()[index]


def make_runs(program: Process) -> int:
    assert program.child.stdin
    program.child.stdin.write(b"\n")
    program.child.stdin.flush()
    return int(next_report(program, 1))


def cost(contender: Contender, steps: int, callers: int) -> dict[str, float]:
    with scratch_folder() as folder, start(contender, steps, callers, folder) as processes:
        cpu_before = sum(process.cpu_seconds() for process in processes)
        started = time.monotonic()
        runs = make_runs(processes[0])
        seconds = time.monotonic() - started
        cpu = sum(process.cpu_seconds() for process in processes) - cpu_before
    load = "1 caller" if callers == 1 else f"{callers} callers"
    return {f"{load}: CPU ms a run": cpu / runs * 1e3, f"{load}: runs/s": runs / seconds}


def syncs_per_run(contender: Contender, steps: int) -> float:
    """Has a turn of its own, because strace slows what it watches."""
    with scratch_folder() as folder, start(contender, steps, 1, folder) as processes:
        pids = ",".join(str(process.child.pid) for process in processes)
        with Process(["strace", "-f", "-e", "trace=fsync,fdatasync", "-o", "syncs", "-p", pids], folder) as strace:
            strace.wait_until(lambda: Path(strace.log).read_text().count("attached") >= len(processes))
            runs = make_runs(processes[0])
            strace.child.send_signal(signal.SIGINT)
            strace.child.wait()
        return (folder / "syncs").read_text().count("sync(") / runs


def floor(steps: int) -> dict[str, float]:
    """A sync before each effect and one for the result, in a file that needs no new blocks."""
    syncs = 2000
    with scratch_folder() as folder, (folder / "log").open("wb", buffering=0) as log:
        log.write(bytes(syncs * 100))
        os.fsync(log.fileno())
        cpu_before = time.process_time()
        started = time.monotonic()
        for index in range(syncs):
            os.pwrite(log.fileno(), b"x" * 100, index * 100)
            os.fdatasync(log.fileno())
        seconds = time.monotonic() - started
        cpu = time.process_time() - cpu_before
    runs = syncs / (steps + 1)
    return {"1 caller: CPU ms a run": cpu / runs * 1e3, "1 caller: runs/s": runs / seconds}


def measure(table: Table) -> None:
    contenders = {
        "Kailash": compiled("durable-kailash"),
        "Python SDK": script("with_python_sdk.py", "kailash"),
        "DBOS": script("with_dbos.py", "dbos"),
        "duroxide": compiled("durable-duroxide"),
        "Temporal": script("with_temporal.py", "temporalio", needs_temporal=True),
    }
    table.skipped.update(name for name, contender in contenders.items() if not contender.is_installed)
    for turn in range(table.rounds):
        for steps in (1, 10, 100):
            size = "1 step" if steps == 1 else f"{steps} steps"
            table.add(f"floor, {size}", floor(steps))
            for name, contender in contenders.items():
                if not contender.is_installed:
                    continue
                row = f"{name}, {size}"
                table.add(row, cost(contender, steps, 1) | cost(contender, steps, 64))
                if turn == 0:
                    table.add(row, {"1 caller: syncs a run": syncs_per_run(contender, steps)})
