"""A workflow of one expression that 64 connections of wrk execute, beside a bare axum echo."""

import contextlib
import json
import subprocess
from collections.abc import Iterator

from .hosts import TRIVIAL_WORKFLOW, Host, expect, start_host
from .processes import Process, free_port, scratch_folder
from .table import Table

REQUEST = {"inputs": {"item": 7}}
WRK_SCRIPT = f"""
wrk.method = "POST"
wrk.headers["Content-Type"] = "application/json"
wrk.body = '{json.dumps(REQUEST)}'
done = function(summary, latency)
  local failed = summary.errors.status + summary.errors.read + summary.errors.timeout
  print(summary.requests, failed, summary.duration, latency:percentile(50), latency:percentile(99))
end
"""


def load(url: str, servers: list[Process]) -> dict[str, float]:
    with scratch_folder() as folder:
        (folder / "post.lua").write_text(WRK_SCRIPT)
        before = sum(server.cpu_seconds() for server in servers)
        output = subprocess.check_output(["wrk", "-t1", "-c64", "-d2s", "-s", "post.lua", url], cwd=folder)
        cpu_seconds = sum(server.cpu_seconds() for server in servers) - before
    requests, failed, micros, p50, p99 = map(float, output.splitlines()[-1].split())
    expect(failed, 0)
    return {
        "CPU µs": cpu_seconds / requests * 1e6,
        "requests/s": requests / micros * 1e6,
        "p50, ms": p50 / 1e3,
        "p99, ms": p99 / 1e3,
    }


def execute(hosts: list[Host]) -> dict[str, float]:
    host = hosts[-1]
    path = "/workflows/trivial/execute"
    host.api.call("PUT", "/workflows/trivial", TRIVIAL_WORKFLOW)
    expect(host.api.call("POST", path, REQUEST)["outputs"], {"one": {"result": 7}})
    return load(f"http://127.0.0.1:{host.port}{path}", [host.process for host in hosts])


@contextlib.contextmanager
def start_cluster() -> Iterator[list[Host]]:
    founder = f"127.0.0.1:{free_port()}"
    with contextlib.ExitStack() as stack:
        hosts: list[Host] = []
        for number in range(3):
            joining = [f"cluster.listen=127.0.0.1:{free_port()}", f'cluster.join=["{founder}"]']
            settings = joining if hosts else [f"cluster.listen={founder}"]
            hosts.append(stack.enter_context(start_host(f"identity.id=h{number}", "journal.place=cluster", *settings)))
            hosts[-1].process.wait_until(lambda: hosts[-1].api.call("GET", "/cluster")["quorum"])
        yield hosts


def measure(table: Table) -> None:
    for _ in range(table.rounds):
        port = free_port()
        with scratch_folder() as folder, Process(["bench-echo", str(port)], folder) as echo:
            echo.wait_for_port(port)
            table.add("floor: a bare axum echo", load(f"http://127.0.0.1:{port}/", [echo]))
        with start_host("journal.enabled=false") as host:
            table.add("without a journal", execute([host]))
        with start_host() as host:
            table.add("with a journal, the default", execute([host]))
        with start_cluster() as hosts:
            table.add("with a journal on three hosts", execute(hosts))
