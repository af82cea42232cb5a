"""The flows that feed the history."""

import contextlib
import json
import socket
from collections.abc import Iterator
from pathlib import Path

from ..suite.hosts import Host, expect
from ..suite.processes import PROGRAM, Usage, free_port, run

# `flow run` stores its history in this folder, beside the document.
HISTORY_FOLDER = "kailash-history"
INPUT_FILE = "in.jsonl"


def run_on_file(folder: Path, sink: dict[str, object], links: str, *prefix: str) -> Usage:
    """Sends the lines of `INPUT_FILE` to `sink`. The flow ends only after its last seal and its merges."""
    nodes = {"read": {"type": "JSONLinesReader", "config": {"file_path": INPUT_FILE}}, "sink": {"from": "read", **sink}}
    (folder / "flow.json").write_text(json.dumps({"format": "2.0", "links": links, "nodes": nodes}))
    return run([*prefix, PROGRAM, "flow", "run", "flow.json", "--quiet", "--json"], folder)


def expect_samples(usage: Usage, count: int) -> None:
    expect(json.loads(usage.output)["results"]["sink"]["samples_written"], count)


@contextlib.contextmanager
def socket_flow(host: Host, **more_nodes: object) -> Iterator[socket.socket]:
    """Deploys the flow `plant`, which stores the fields of each JSON line that is sent to the yielded socket."""
    port = free_port()
    fields = {"name": "payload.name", "time": "payload.time", "value": "payload"}
    nodes = {
        "read": {"type": "SocketReader", "config": {"listen": f"127.0.0.1:{port}", "format": "json"}},
        "history": {"type": "History", "from": "read", "config": fields},
    }
    host.api.deploy_flow("plant", {"format": "2.0", "links": "durable", "nodes": nodes | more_nodes})
    host.process.wait_for_port(port)

    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield connection


def file_bytes(folder: Path) -> int:
    """Returns the sum of the lengths of all files below `folder`, without the rest of their last blocks."""
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
