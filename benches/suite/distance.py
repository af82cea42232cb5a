"""The same requests to a host nearby, and through a proxy that adds 40 ms to each round trip."""

import contextlib
import queue
import socket
import statistics
import threading
import time
from pathlib import Path

from .hosts import TRIVIAL_WORKFLOW, ApiClient, expect, start_host
from .processes import PROGRAM, run, scratch_folder
from .table import Table

ONE_WAY_SECONDS = 0.02
CALLS = 21
MODULE = Path("kailash-runtime/functions/tests/sandbox/modules/to_fahrenheit.wat").absolute()

# The request, and a member of the reply with its value.
REQUESTS: dict[str, tuple[str, str, object, str, object]] = {
    "read an entry": ("GET", "/data/stock/entries/bolt", None, "value", 12),
    "call a function": ("POST", "/functions/to_fahrenheit/invoke", [25], "output", 77),
    "run a workflow": ("POST", "/workflows/trivial/execute", {"inputs": {"item": 7}}, "status", "completed"),
}


def delay(source: socket.socket, target: socket.socket) -> None:
    """Passes bytes on in the background. Each chunk is late by the same time, however many are in flight."""
    in_transit: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive() -> None:
        with contextlib.suppress(OSError):
            while chunk := source.recv(1 << 16):
                in_transit.put((time.monotonic() + ONE_WAY_SECONDS, chunk))

    def send() -> None:
        while True:
            due, chunk = in_transit.get()
            time.sleep(max(0, due - time.monotonic()))
            target.sendall(chunk)

    for side in (receive, send):
        threading.Thread(target=side, daemon=True).start()


def distant_client(port: int) -> ApiClient:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = ApiClient(listener.getsockname()[1])
        client.connection.connect()
        near = listener.accept()[0]
    far = socket.create_connection(("127.0.0.1", port))
    delay(near, far)
    delay(far, near)
    return client


def measure(table: Table) -> None:
    with start_host() as host, scratch_folder() as folder:
        run([PROGRAM, "fn", "deploy", str(MODULE), "--url", f"http://127.0.0.1:{host.port}"], folder)
        host.api.call("PUT", "/data/stock", {})
        host.api.call("PUT", "/data/stock/entries/bolt", 12)
        host.api.call("PUT", "/workflows/trivial", TRIVIAL_WORKFLOW)
        clients = {"on the same machine, ms": host.api, "40 ms away, ms": distant_client(host.port)}
        for name, (method, path, body, member, expected) in list(REQUESTS.items()) * table.rounds:
            for place, client in clients.items():
                seconds = []
                for _ in range(CALLS):
                    began = time.perf_counter()
                    expect(client.call(method, path, body)[member], expected)
                    seconds.append(time.perf_counter() - began)
                table.add(name, {place: statistics.median(seconds) * 1e3})
