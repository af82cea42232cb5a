#!/usr/bin/env python3
"""Measures what operators cost a host: pages of the list of many runs, and open web pages that watch a flow.

    benches/operating/run.py target/release/kailash [RUNS]

Needs `wrk` and `chromium`.
"""

import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

PAGES = 10
LINKS = 50
WATCH_SECONDS = 30
# One run in ten fails. No run matches the last five, so they read the whole list.
FILTERS = [
    "",
    "status=failed",
    "workflow=other",
    "status=cancelled",
    "trigger=schedule",
    "error=disk+full",
    "until=2020-01-01T00:00:00Z",
]
WRK_SCRIPT = """
local n = 0
request = function()
  n = n + 1
  local body = '{"inputs": {"pieces": ' .. n % 10 .. '}}'
  return wrk.format("POST", nil, {["Content-Type"] = "application/json"}, body)
end
"""


@contextlib.contextmanager
def host(program: Path, *settings: str) -> Iterator[tuple[int, str, Path]]:
    """Runs a host in a new folder, and yields its process id, its URL and the folder."""
    options = [word for setting in settings for word in ("--set", setting)]
    command = [str(program), "serve", "--data", "data", "--listen", "127.0.0.1:0", *options]
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder) / "host.log"
        process = subprocess.Popen(command, cwd=folder, stderr=log.open("w"))
        try:
            while not (serves := re.search(r"kailash serves (\S+)\n", log.read_text())):
                if process.poll() is not None:
                    sys.exit(log.read_text())
                time.sleep(0.05)
            yield process.pid, serves[1], Path(folder)
        finally:
            process.kill()
            process.wait()


def call(url: str, body: Any = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    method = "GET" if body is None else "PUT"
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
    with urllib.request.urlopen(request) as response:
        return str(response.read().decode())


def metric(url: str, name: str) -> float:
    lines = call(f"{url}/metrics").splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")))


def measure_list(program: Path, runs: int) -> None:
    with host(program, f"journal.keep_runs={2 * runs}") as (pid, url, folder):
        share = {"type": "Expression", "config": {"expression": "100 // pieces"}}
        call(f"{url}/workflows/order", {"format": "2.0", "nodes": {"share": share}})
        (folder / "post.lua").write_text(WRK_SCRIPT)
        while metric(url, "kailash_runs_total") < runs:
            load = ["wrk", "-t1", "-c64", "-d5s", "-s", "post.lua", f"{url}/workflows/order/execute"]
            subprocess.run(load, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        resident_mb = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20
        print(f"{metric(url, 'kailash_runs_total'):,.0f} stored runs, {resident_mb} MB resident\n")
        print("| filter | runs on the page | median ms | slowest ms |\n|---|---|---|---|")
        for query in FILTERS:
            times = []
            for _ in range(11):
                started = time.perf_counter()
                page = call(f"{url}/runs?{query}")
                times.append((time.perf_counter() - started) * 1e3)
            count = len(json.loads(page)["runs"])
            print(f"| {query or 'none'} | {count} | {statistics.median(times):.1f} | {max(times):.1f} |")


def cpu_percent(pid: int) -> float:
    def seconds() -> float:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before = seconds()
    time.sleep(WATCH_SECONDS)
    return (seconds() - before) / WATCH_SECONDS * 100


def measure_pages(program: Path) -> None:
    with host(program) as (pid, url, folder), contextlib.ExitStack() as browsers:
        nodes: dict[str, Any] = {"n0": {"type": "Timer", "config": {"every": 0.1}}}
        for n in range(1, LINKS + 1):
            nodes[f"n{n}"] = {"type": "Expression", "from": f"n{n - 1}", "config": {"expression": "item"}}
        call(f"{url}/workflows/chain", {"format": "2.0", "links": "reliable", "nodes": nodes})
        call(f"{url}/flows/chain", {})
        alone = cpu_percent(pid)
        # A browser each, because a tab in the background closes its streams.
        for n in range(PAGES):
            options = ["--headless", "--no-sandbox", "--remote-debugging-port=0", "--disable-background-networking"]
            command = ["chromium", *options, f"--user-data-dir={folder}/page{n}", f"{url}/#/flows/chain?node=n{n}"]
            browser = subprocess.Popen(command, stderr=subprocess.DEVNULL, start_new_session=True)
            browsers.callback(os.killpg, browser.pid, signal.SIGKILL)
        while taps(url) < PAGES:
            time.sleep(1)
        print(f"\n{LINKS} links at 10 items a second: {alone:.1f} % of a core")
        print(f"with {PAGES} pages that each tap a node: {cpu_percent(pid):.1f} %")


def taps(url: str) -> float:
    lines = call(f"{url}/metrics").splitlines()
    return sum(float(line.split()[-1]) for line in lines if "requests_total{" in line and "/tap" in line)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    measure_list(Path(sys.argv[1]).resolve(), int(sys.argv[2]) if sys.argv[2:] else 1_000_000)
    measure_pages(Path(sys.argv[1]).resolve())
