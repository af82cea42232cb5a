"""Starts hosts and devices, and calls their API."""

import contextlib
import http.client
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from .processes import PROGRAM, Process, free_port, scratch_folder

TRIVIAL_WORKFLOW = {"format": "1.0", "nodes": {"one": {"type": "Expression", "config": {"expression": "item"}}}}


class ApiClient:
    def __init__(self, port: int) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=300)

    def call(self, method: str, path: str, body: object = None) -> Any:
        content = None if body is None else json.dumps(body).encode()
        self.connection.request(method, path, content, {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        reply = response.read().decode()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path} got {response.status}: {reply}")
        return json.loads(reply)

    def deploy_flow(self, name: str, document: object) -> None:
        self.call("PUT", f"/workflows/{name}", document)
        self.call("PUT", f"/flows/{name}", {})


@dataclass
class Host:
    process: Process
    port: int
    api: ApiClient


@contextlib.contextmanager
def start_host(*settings: str, is_device: bool = False) -> Iterator[Host]:
    port = free_port()
    command = [PROGRAM, "serve", "--data", "data", "--listen", f"127.0.0.1:{port}"]
    if is_device:
        # Otherwise it would look for a language model on Ollama's port.
        settings += (f"llm.base_url=http://127.0.0.1:{free_port()}",)
        command = [PROGRAM, "edge", "-d", "data", "start", "-p", str(port)]
    command += [word for setting in settings for word in ("--set", setting)]
    with scratch_folder() as folder, Process(command, folder) as process:
        process.wait_for_port(port)
        yield Host(process, port, ApiClient(port))


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise RuntimeError(f"expected {expected!r}, and got {found!r}")
