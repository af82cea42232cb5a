"""Runs VictoriaMetrics on loopback, and calls its API."""

import contextlib
import json
import shutil
import signal
import urllib.parse
import urllib.request
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from ..suite.hosts import expect
from ..suite.processes import Process, free_port
from ..suite.table import Table

NAME = "VictoriaMetrics"
PROGRAM = "victoria-metrics"
STORAGE_FOLDER = "victoria"

OPTIONS = [
    # By default it discards samples that are older than a month, and refuses to read a year of seconds.
    "-retentionPeriod=100y",
    "-search.maxSamplesPerSeries=100000000",
    "-search.maxQueryDuration=5m",
    # The default, which keeps as many digits as it can.
    "-precisionBits=64",
]


def is_installed(table: Table) -> bool:
    """Notes in `table` if the peer has to be skipped."""
    if not shutil.which(PROGRAM):
        table.skipped.add(NAME)
    return NAME not in table.skipped


@dataclass
class Victoria:
    process: Process
    port: int

    def get(self, path: str, query: Iterable[tuple[str, object]] = ()) -> str:
        url = f"http://127.0.0.1:{self.port}{path}?{urllib.parse.urlencode(list(query))}"
        with urllib.request.urlopen(url) as response:
            return str(response.read().decode())

    def post(self, path: str, chunks: Iterable[bytes]) -> None:
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", chunks, {"Content-Type": "text/plain"})
        urllib.request.urlopen(request).close()

    def metric(self, start: str) -> float:
        """Returns the sum of its own metrics whose lines begin with `start`, of which there must be one."""
        values = [float(line.split()[-1]) for line in self.get("/metrics").splitlines() if line.startswith(start)]
        if not values:
            raise RuntimeError(f"{NAME} has no metric {start}")
        return sum(values)

    def import_series(self, name: str, seconds: Iterable[int], values: list[float]) -> None:
        line = {"metric": {"__name__": name}, "values": values, "timestamps": [second * 1000 for second in seconds]}
        self.post("/api/v1/import", [json.dumps(line).encode()])

    def flush(self, samples: int) -> None:
        """Waits until it has that many samples. It answers an import before it has parsed and stored all of it."""
        self.process.wait_until(lambda: self.metric("vm_rows_added_to_storage_total") >= samples)
        self.get("/internal/force_flush")

    def merge(self) -> None:
        """Merges the parts of each month, so that they are as small and as quick to read as they get."""
        # The merge runs in the background, and may not have begun when the request is answered.
        self.get("/internal/force_merge")
        self.process.wait_until(lambda: "has been successfully finished" in Path(self.process.log).read_text())

    def stop(self) -> None:
        """Stops it cleanly, which writes all that it has in memory."""
        self.process.child.send_signal(signal.SIGINT)
        expect(self.process.child.wait(), 0)


@contextlib.contextmanager
def start(folder: Path, *prefix: str) -> Iterator[Victoria]:
    port = free_port()
    command = [*prefix, PROGRAM, f"-httpListenAddr=127.0.0.1:{port}", f"-storageDataPath={STORAGE_FOLDER}", *OPTIONS]
    with Process(command, folder) as process:
        process.wait_for_port(port)
        yield Victoria(process, port)
