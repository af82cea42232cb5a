#!/usr/bin/env python3
"""Measures following a log and polling Modbus machines, each beside a floor in plain Python, and OPC UA.

    benches/site/run.py target/release/kailash [LINES]

The flow runs on one core. It follows 2,000,000 lines of 60 bytes by default, and filters them. Then it polls 1,000
registers on each of 50 machines every second, and filters the readings, while one more machine never answers.
Last, it logs the changes of 1,000 variables, as fast as asyncua makes them. That needs `tests/slow tools`.
"""

import asyncio
import contextlib
import json
import multiprocessing
import os
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

MACHINES = 50
REGISTERS = 1000
POLL_SECONDS = 20
ROOT = Path(__file__).parents[2]


@contextlib.contextmanager
def flow(program: Path, folder: Path, sources: dict[str, Any], condition: str, links: str) -> Iterator[int]:
    """Runs a flow that logs the items of `sources` that meet `condition`, and yields the id of its process."""
    nodes = sources | {
        "keep": {"type": "Filter", "from": list(sources), "config": {"condition": condition}},
        "log": {"type": "JSONLinesLog", "from": "keep", "config": {"folder": "out"}},
    }
    (folder / "flow.json").write_text(json.dumps({"format": "2.0", "links": links, "nodes": nodes}))
    command = ["taskset", "-c", "0", str(program), "flow", "run", "flow.json", "--quiet"]
    with subprocess.Popen(command, cwd=folder, stderr=subprocess.DEVNULL) as process:
        try:
            while not logged(folder):
                if process.poll() is not None:
                    sys.exit("the flow has ended")
                time.sleep(0.01)
            yield process.pid
        finally:
            process.kill()


def logged(folder: Path) -> list[Any]:
    lines = (line for file in folder.glob("out/*") for line in file.read_text().splitlines(keepends=True))
    return [json.loads(line) for line in lines if line.endswith("\n")]


def cpu_seconds(process: int) -> float:
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def follow(program: Path, lines: int, links: str) -> str:
    with tempfile.TemporaryDirectory() as name:
        log = Path(name, "app.log")
        with log.open("w") as file:
            file.writelines(f"2026-03-02T08:00:00 INFO [press] finished the part {n:08}\n" for n in range(lines))
            file.write("end\n")
        reader = {"type": "TextReader", "config": {"file_path": "app.log", "follow": True}}
        started = time.perf_counter()
        with flow(program, Path(name), {"read": reader}, "item == 'end'", links) as process:
            rate = lines / (time.perf_counter() - started)
            cpu_rate = lines / cpu_seconds(process)
        started = time.process_time()
        with log.open() as file:
            next(line for line in file if line == "end\n")
        floor = lines / (time.process_time() - started)
    return f"{rate:,.0f} lines/s, {cpu_rate:,.0f} in a second of CPU; Python's loop {floor:,.0f}"


async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            number, unit, function, count = struct.unpack(">H4xBB2xH", await reader.readexactly(12))
            writer.write(struct.pack(">HHHBBB", number, 0, 3 + 2 * count, unit, function, 2 * count) + bytes(2 * count))


async def serve(listeners: list[socket.socket]) -> None:
    servers = [await asyncio.start_server(answer, sock=listener) for listener in listeners]
    await asyncio.gather(*(server.serve_forever() for server in servers))


def poll_floor(listeners: list[socket.socket]) -> float:
    """Returns the CPU time of the requests of one poll, without decoding."""
    connections = [socket.create_connection(listener.getsockname()) for listener in listeners]
    started = time.process_time()
    for connection in connections * 10:
        for address in range(0, REGISTERS, 125):
            connection.sendall(struct.pack(">HHHBBHH", 1, 0, 6, 1, 3, address, 125))
            connection.recv(300)
    return (time.process_time() - started) / 10


def poll(program: Path, listeners: list[socket.socket], links: str) -> str:
    def machine(index: int, listener: socket.socket) -> dict[str, Any]:
        registers = [
            {"name": f"r{address}" if address else f"m{index}", "address": address} for address in range(REGISTERS)
        ]
        config = {"address": f"127.0.0.1:{listener.getsockname()[1]}", "registers": registers}
        return {"type": "ModbusRead", "config": config}

    sources = {f"m{index}": machine(index, listener) for index, listener in enumerate(listeners)}
    with tempfile.TemporaryDirectory() as name, flow(program, Path(name), sources, "name < 'r'", links) as process:
        time.sleep(3)
        before = cpu_seconds(process)
        time.sleep(POLL_SECONDS)
        share = (cpu_seconds(process) - before) / POLL_SECONDS
        readings = logged(Path(name))
    times = [
        [datetime.fromisoformat(reading["time"]).timestamp() for reading in readings if reading["name"] == f"m{index}"]
        for index in range(MACHINES)
    ]
    gap = max(later - earlier for polls in times for earlier, later in pairwise(polls[2:]))
    return (
        f"{share:.1%} of a core, at most {gap:.2f} s between two polls; bare requests {poll_floor(listeners[:-1]):.1%}"
    )


def subscribe(program: Path, links: str) -> str:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    variables = {f"c{index}": f"ns=2;s=c{index}" for index in range(REGISTERS)}
    config = {"address": address, "security": "none", "variables": variables, "every": "100ms"}
    sources = {"oven": {"type": "OPCUARead", "config": config}}
    script = [f"{ROOT}/target/site/bin/python", f"{ROOT}/tests/tools/site/opcua_server.py"]
    command = [*script, address, "--counters", str(REGISTERS)]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as server, tempfile.TemporaryDirectory() as name:
        try:
            assert server.stderr and server.stderr.readline() == b"ready\n"
            with flow(program, Path(name), sources, "quality == 'good'", links) as process:
                started = time.perf_counter()
                time.sleep(POLL_SECONDS)
                seconds = time.perf_counter() - started
                cpu = cpu_seconds(process)
        finally:
            server.kill()
        readings = logged(Path(name))
    counts: dict[str, list[int]] = {}
    for reading in readings:
        counts.setdefault(reading["name"], []).append(reading["value"])
    lost = sum(later - earlier - 1 for values in counts.values() for earlier, later in pairwise(values))
    return f"{len(readings) / seconds:,.0f} changes/s, {lost} lost; {len(readings) / cpu:,.0f} in a second of CPU"


def main() -> None:
    program = Path(sys.argv[1]).resolve()
    lines = int(sys.argv[2]) if sys.argv[2:] else 2_000_000
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(MACHINES + 1)]
    multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(serve(listeners[:-1])), daemon=True).start()
    for links in ("reliable", "durable"):
        print(f"follow, {links} links: {follow(program, lines, links)}", flush=True)
        print(f"Modbus, {links} links: {poll(program, listeners, links)}", flush=True)
        print(f"OPC UA, {links} links: {subscribe(program, links)}", flush=True)


if __name__ == "__main__":
    main()
