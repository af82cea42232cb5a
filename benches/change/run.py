#!/usr/bin/env python3
"""Measures how long a change of its nodes pauses a flow with many keys. Usage: run.py PROGRAM [KEYS]

A timer sends an item every 5 ms through a `State` to this script, which notes the longest silence during each
deployment. The floor is the longest silence in as much time without a deployment.
"""

import json
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from itertools import pairwise
from pathlib import Path

CHANGES = 10
SETTLE_SECONDS = 1


def document(keys: int, port: int, has_filter: bool) -> str:
    """Returns the flow. The versions differ in a filter, and thus in their durable links."""
    nodes: dict[str, object] = {
        "read": {"type": "JSONLinesReader", "config": {"file_path": "keys.jsonl", "follow": True}},
        "clock": {"type": "Timer", "config": {"every": "5ms"}},
        "count": {
            "type": "State",
            "from": ["read", "plausible" if has_filter else "clock"],
            "config": {"key": f"tick % {keys}", "initial": 0, "update": "state + 1", "emit": "item.load is undefined"},
        },
        "send": {
            "type": "SocketWriter",
            "from": "count",
            "config": {"address": f"127.0.0.1:{port}", "protocol": "udp", "idempotent": True},
        },
    }
    if has_filter:
        nodes["plausible"] = {"type": "Filter", "from": "clock", "config": {"condition": "tick >= 0"}}
    return json.dumps({"format": "2.0", "name": "change", "nodes": nodes})


class Arrivals:
    """The times at which datagrams arrive."""

    def __init__(self) -> None:
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 0))
        self.times: list[float] = []
        threading.Thread(target=self.receive, daemon=True).start()

    def receive(self) -> None:
        while self.socket.recv(4096):
            self.times.append(time.monotonic())

    def longest_silence_ms(self, first: int) -> float:
        """Waits until the flow has settled, and returns the longest silence since the arrival `first`."""
        time.sleep(SETTLE_SECONDS)
        times = [*self.times[first:], time.monotonic()]
        return 1000 * max(later - earlier for earlier, later in pairwise(times))


def url_of(log: Path) -> str:
    """Waits until the host has announced its address."""
    while True:
        found = re.search(r"http://127\.0\.0\.1:\d+", log.read_text())
        if found:
            return found[0]
        time.sleep(0.05)


def measure(program: Path, folder: Path, url: str, keys: int) -> None:
    arrivals = Arrivals()

    def kailash(*arguments: str) -> bytes:
        return subprocess.run([program, *arguments, "--url", url], cwd=folder, check=True, capture_output=True).stdout

    def deploy(has_filter: bool) -> None:
        (folder / "flow.json").write_text(document(keys, arrivals.socket.getsockname()[1], has_filter))
        kailash("flow", "deploy", "flow.json")

    deploy(has_filter=False)
    while json.loads(kailash("flow", "keys", "change", "count", "--limit", "1", "--json"))["total"] < keys:
        time.sleep(SETTLE_SECONDS)
    time.sleep(5 * SETTLE_SECONDS)

    floors, pauses = [], []
    for change in range(CHANGES):
        floors.append(arrivals.longest_silence_ms(len(arrivals.times) - 1))
        first = len(arrivals.times) - 1
        deploy(has_filter=change % 2 == 0)
        pauses.append(arrivals.longest_silence_ms(first))

    for name, silences in (("without a change", floors), ("during a change", pauses)):
        print(f"{keys} keys, {name}: median {statistics.median(silences):.0f} ms, longest {max(silences):.0f} ms")


def main() -> None:
    program = Path(sys.argv[1]).resolve()
    keys = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "keys.jsonl").write_text("".join(f'{{"tick": {key}, "load": true}}\n' for key in range(keys)))
        log = folder / "host.log"
        serve = [str(program), "serve", "--data", "data", "--listen", "127.0.0.1:0"]
        with log.open("w") as output, subprocess.Popen(serve, cwd=folder, stdout=output, stderr=output) as host:
            try:
                measure(program, folder, url_of(log), keys)
            finally:
                host.terminate()


if __name__ == "__main__":
    main()
