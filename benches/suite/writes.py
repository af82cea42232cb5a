"""What a message costs the disk and the scheduler, in the flow of the MQTT bench at ten messages a second."""

import contextlib
import json
import os
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from .broker import MessageLoad, start_broker
from .hosts import start_host
from .mqtt import Contender, bare_relay, flow_run, relay_flow
from .processes import PROGRAM, Process, scratch_folder
from .table import Table

RATE = 10
MESSAGES = 150
FLOWS = 10

# The fields of a block device's file `stat`, from 0.
WRITTEN_SECTORS = 6
FLUSHES = 15


@contextlib.contextmanager
def with_interval(port: int, qos: int) -> Iterator[Process]:
    with scratch_folder() as folder:
        (folder / "flow.json").write_text(json.dumps(relay_flow("durable", port, qos)))
        with Process([PROGRAM, "flow", "run", "flow.json", "--quiet", "--sync-interval", "1s"], folder) as process:
            yield process


@contextlib.contextmanager
def many_flows(port: int, qos: int) -> Iterator[Process]:
    """All flows get every message. Only the first one publishes to the topic that the load reads."""
    with start_host() as host:
        for number in range(FLOWS):
            document = json.dumps(relay_flow("durable", port, qos))
            if number > 0:
                document = document.replace('"topic": "out"', '"topic": "elsewhere"')
            host.api.deploy_flow(f"relay-{number}", json.loads(document))
        yield host.process


def device_counters() -> list[int]:
    """Returns the counters of the disk with the temporary folder. Other programs must leave it alone."""
    number = os.stat(tempfile.gettempdir()).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    # A partition counts no flushes.
    disk = device.parent if (device / "partition").exists() else device
    return [int(field) for field in (disk / "stat").read_text().split()]


def relay(contender: Contender) -> dict[str, float]:
    with start_broker() as port, contender(port, 0) as process:
        load = MessageLoad(port, 0)
        process.wait_until(load.is_relayed)
        time.sleep(2)
        os.sync()

        wake_ups, written, device = process.wake_ups(), process.written_bytes(), device_counters()
        load.send(MESSAGES, RATE)
        device = [after - before for before, after in zip(device, device_counters())]
        return {
            "wake-ups": (process.wake_ups() - wake_ups) / MESSAGES,
            "KiB by the process": (process.written_bytes() - written) / 1024 / MESSAGES,
            "KiB at the disk": device[WRITTEN_SECTORS] / 2 / MESSAGES,
            "flushes of the disk": device[FLUSHES] / MESSAGES,
        }


def measure(table: Table) -> None:
    contenders: dict[str, Contender] = {
        "floor: a bare relay": partial(bare_relay, []),
        "links in memory": partial(flow_run, "reliable"),
        "floor: a relay that syncs": partial(bare_relay, ["log"]),
        "durable links": partial(flow_run, "durable"),
        "durable links, one sync a second": with_interval,
        "ten such flows on a host, without an interval": many_flows,
    }
    for _ in range(table.rounds):
        for name, contender in contenders.items():
            table.add(name, relay(contender))
