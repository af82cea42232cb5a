"""Starts processes, and reads what they have used."""

import contextlib
import ctypes
import os
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

PROGRAM = os.environ.get("KAILASH", "kailash")
START_SECONDS = 60


@contextlib.contextmanager
def scratch_folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Process(contextlib.AbstractContextManager["Process"]):
    """A process that is killed at the end of its `with` block."""

    def __init__(
        self, command: list[str], folder: Path, stdin: int | None = None, environment: dict[str, str] | None = None
    ) -> None:
        descriptor, self.log = tempfile.mkstemp(".log", dir=folder)
        self.child = subprocess.Popen(
            command, cwd=folder, env=environment, stdin=stdin, stdout=descriptor, stderr=descriptor
        )
        os.close(descriptor)
        self.thread_wake_ups: dict[str, int] = {}
        self.proc = Path(f"/proc/{self.child.pid}")

    def __exit__(self, *_: object) -> None:
        self.child.kill()
        self.child.wait()

    def wait_until(self, is_ready: Callable[[], object], seconds: float = START_SECONDS) -> None:
        deadline = time.monotonic() + seconds
        while not is_ready():
            if self.child.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{self.child.args!r} is not ready:\n{Path(self.log).read_text()}")
            time.sleep(0.02)

    def wait_for_port(self, port: int) -> None:
        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        self.wait_until(is_listening)

    def cpu_seconds(self) -> float:
        """From its CPU clock, because /proc counts in steps of 10 ms."""
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(self.child.pid, ctypes.byref(clock)):
            raise RuntimeError(f"{self.child.args!r} has ended")
        return time.clock_gettime(clock.value)

    def megabytes(self, field: str) -> float:
        return counter(self.proc / "status", field) * 1024 / 1e6

    def written_bytes(self) -> int:
        return counter(self.proc / "io", "write_bytes")

    def wake_ups(self) -> int:
        """The kernel forgets those of a thread that ends, so call it often."""
        for thread in (self.proc / "task").iterdir():
            with contextlib.suppress(OSError):
                self.thread_wake_ups[thread.name] = counter(thread / "status", "voluntary_ctxt_switches")
        return sum(self.thread_wake_ups.values())


def counter(file: Path, field: str) -> int:
    return int(re.findall(rf"^{field}:\s*(\d+)", file.read_text(), re.MULTILINE)[0])


@dataclass
class Usage:
    cpu_seconds: float
    seconds: float
    peak_megabytes: float
    output: str


def run(command: list[str], folder: Path) -> Usage:
    """Runs a command to its end. GNU time is its parent, because a child starts with the peak memory of its parent."""
    report = folder / "usage"
    timed = ["time", "--format", "%U %S %e %M", "--output", str(report), *command]
    ended = subprocess.run(timed, cwd=folder, capture_output=True, text=True)
    if ended.returncode:
        raise RuntimeError(f"{command} has failed:\n{ended.stderr}")
    user, system, seconds, kibibytes = map(float, report.read_text().split())
    return Usage(user + system, seconds, kibibytes * 1024 / 1e6, ended.stdout)
