"""What a job works with: a folder, the program, the script beside it, and the time that each has used."""

import contextlib
import csv
import http.client
import json
import os
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..suite.processes import PROGRAM, Process, free_port
from .documents import Json

LIMIT_SECONDS = 300

# A child starts with the peak memory of its parent, so a small process starts each command. GNU time would round the
# CPU time to 10 ms, which is all that a start takes.
LAUNCHER = """import os, sys
_, status, used = os.wait4(os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ), 0)
open('.used', 'w').write(f'{os.waitstatus_to_exitcode(status)} {used.ru_utime + used.ru_stime} {used.ru_maxrss}')"""

# The start of every script.
PRELUDE = """import json, sys
def items(name='in.jsonl'): return map(json.loads, open(name))
out = open('expected.jsonl', 'w')
def emit(value): out.write(json.dumps(value) + '\\n')
"""

SERVER = """import http.server, json, sys
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize, disable_nagle_algorithm = 'HTTP/1.1', -1, True
    def serve(self):
        request = json.loads(self.rfile.read(int(self.headers.get('content-length', 0))) or 'null')
        body = json.dumps(answer(self.path if request is None else request)).encode()
        self.send_response(200)
        self.send_header('content-type', 'application/json')
        self.send_header('content-length', len(body))
        self.end_headers()
        self.wfile.write(body)
    do_GET = do_POST = serve
    def log_message(self, *_): pass
http.server.ThreadingHTTPServer(('127.0.0.1', int(sys.argv[1])), Handler).serve_forever()
"""


class Skipped(Exception):
    """A job lacks a program or a package."""


def expect(condition: object, fault: str) -> None:
    if not condition:
        raise RuntimeError(fault)


def rounded(text: str) -> float:
    """Two programs may add numbers in another order."""
    return float(f"{float(text):.9g}")


@contextlib.contextmanager
def client(port: int) -> Iterator[Callable[..., Any]]:
    """Yields a function of a method, a path and an optional body, which makes requests over one connection."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_SECONDS)

    def call(method: str, path: str, body: object = None) -> Any:
        encoded = None if body is None else json.dumps(body).encode()
        connection.request(method, path, encoded, {"content-type": "application/json"})
        response = connection.getresponse()
        text = response.read()
        expect(response.status < 300, f"{path}: {response.status} {text[:200]!r}")
        return json.loads(text)

    with contextlib.closing(connection):
        yield call


def is_ready(port: int) -> bool:
    with contextlib.suppress(OSError, RuntimeError), client(port) as call:
        return call("GET", "/ready") is not None
    return False


@dataclass
class Used:
    """What all processes of one side have used, with their starts."""

    cpu_seconds: float = 0
    peak_megabytes: float = 0

    def add(self, cpu_seconds: float, peak_megabytes: float) -> None:
        self.cpu_seconds += cpu_seconds
        self.peak_megabytes = max(self.peak_megabytes, peak_megabytes)

    @contextlib.contextmanager
    def timing(self, process: Process) -> Iterator[None]:
        """Adds what a running process uses meanwhile."""
        before = process.cpu_seconds()
        yield
        self.add(process.cpu_seconds() - before, process.megabytes("VmHWM"))

    def add_so_far(self, process: Process) -> None:
        self.add(process.cpu_seconds(), process.megabytes("VmHWM"))


class Bench:
    """The folder and the processes of one job at one size. Mocks, clients and database servers count for no side."""

    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.folder = folder
        self.cleanup = cleanup
        self.ours = Used()
        self.theirs = Used()
        self.program = os.path.abspath(shutil.which(PROGRAM) or PROGRAM)
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("KAILASH_")}
        # Python nodes get the interpreter of the scripts, and not a slow wrapper such as that of pyenv.
        self.environment["PATH"] = os.path.dirname(os.path.realpath(sys.executable)) + os.pathsep + os.environ["PATH"]

    def write(self, name: str, value: object) -> str:
        """Writes a text, or else JSON. Returns `name`."""
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(value if isinstance(value, str) else json.dumps(value))
        return name

    def lines(self, values: Iterable[object], name: str = "in.jsonl") -> None:
        self.write(name, "".join(json.dumps(value) + "\n" for value in values))

    def table(self, rows: Iterable[Json], name: str = "in.csv") -> None:
        rows = list(rows)
        with open(self.folder / name, "w", newline="") as file:
            table = csv.DictWriter(file, list(rows[0]))
            table.writeheader()
            table.writerows(rows)

    def text(self, name: str) -> str:
        return (self.folder / name).read_text() if (self.folder / name).exists() else ""

    def values(self, name: str) -> list[Any]:
        return list(json.loads("[" + ",".join(self.text(name).splitlines()) + "]", parse_float=rounded))

    def same(self, ordered: bool = True) -> None:
        """Checks that the program has written the same JSON lines as the script."""
        ours = self.values("out.jsonl")
        theirs = self.values("expected.jsonl")
        if not ordered:
            for values in (ours, theirs):
                values.sort(key=lambda value: json.dumps(value, sort_keys=True))

        first = next((pair for pair in zip(ours, theirs) if pair[0] != pair[1]), "")
        expect(theirs and ours == theirs, f"{len(ours)} results for {len(theirs)} {str(first)[:300]}")

    def command(self, used: Used, command: list[str]) -> str:
        """Runs a command to its end, and returns what it has printed."""
        launch = [sys.executable, "-IS", "-c", LAUNCHER, *command]
        ended = subprocess.run(
            launch, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
        )

        expect(ended.returncode == 0, f"{command} cannot start:\n{ended.stderr}")
        status, cpu_seconds, kibibytes = self.text(".used").split()
        expect(status == "0", f"{command} has ended with {status}:\n{ended.stderr[-2000:]}")
        used.add(float(cpu_seconds), int(kibibytes) * 1024 / 1e6)
        return ended.stdout

    def kailash(self, *arguments: str, timed: bool = True) -> str:
        return self.command(self.ours if timed else Used(), [self.program, *arguments])

    def run(self, document: Json, output: str, *arguments: str, timed: bool = True) -> Any:
        """Runs a document once, and returns one of its outputs."""
        file = self.write("job.json", document)
        return json.loads(self.kailash("run", file, "--output", output, *arguments, timed=timed))

    def flow(self, document: Json, *arguments: str, timed: bool = True) -> None:
        self.kailash("flow", "run", self.write("job.json", document), "--quiet", *arguments, timed=timed)

    def python(self, code: str, timed: bool = True, needs_packages: bool = False) -> str:
        script = self.write("script.py", PRELUDE + textwrap.dedent(code) + "\nout.close()")
        # Loading `site` takes longer than a small job.
        options = [] if needs_packages else ["-S"]
        return self.command(self.theirs if timed else Used(), [sys.executable, *options, script])

    def background(self, *command: str) -> Process:
        return self.cleanup.enter_context(Process(list(command), self.folder, subprocess.DEVNULL, self.environment))

    def endless_flow(self, document: Json) -> Process:
        return self.background(self.program, "flow", "run", self.write("job.json", document), "--quiet")

    def host(self, *arguments: str) -> tuple[Process, int]:
        """Starts a host, which later commands call. Returns it with its port."""
        port = free_port()
        process = self.background(self.program, "serve", "--listen", f"127.0.0.1:{port}", *arguments)
        process.wait_until(lambda: is_ready(port))
        self.environment["KAILASH_URL"] = f"http://127.0.0.1:{port}"
        return process, port

    def server(self, code: str) -> tuple[Process, int]:
        """Starts a web server in Python. `code` defines `answer`, which gets the body, or else the path."""
        port = free_port()
        script = self.write(f"server{port}.py", textwrap.dedent(code) + "\n" + SERVER)
        process = self.background(sys.executable, "-S", script, str(port))
        process.wait_for_port(port)
        return process, port


@dataclass(frozen=True)
class Job:
    """Does some work with the program and with a script, and fails unless both have the same result."""

    run: Callable[[Bench, int], None]
    # The number of units in the large input.
    large: int
    unit: str

    @property
    def name(self) -> str:
        return self.run.__name__.replace("_", "-")


def job(large: int, unit: str) -> Callable[[Callable[[Bench, int], None]], Job]:
    """Makes a job of a function that gets a bench and the size of its input."""
    return lambda run: Job(run, large, unit)
