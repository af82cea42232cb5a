"""What a host and a device use while nothing happens. The rounds are processes that run side by side."""

import contextlib
import time

from .broker import start_broker
from .hosts import start_host
from .mqtt import relay_flow
from .table import Table

# Idle threads of a pool end after 10 s.
SETTLING_SECONDS = 15
WATCH_SECONDS = 65

TEN_FLOWS = ["reliable", "durable"] * 5
# The links of its flows, and whether it is a device.
CASES = {
    "a host": ([], False),
    "a host with ten flows": (TEN_FLOWS, False),
    "a device with ten flows": (TEN_FLOWS, True),
}


def measure(table: Table) -> None:
    with contextlib.ExitStack() as stack:
        hosts = []
        for name, (links, is_device) in list(CASES.items()) * table.rounds:
            port = stack.enter_context(start_broker())
            host = stack.enter_context(start_host(is_device=is_device))
            for number, link in enumerate(links):
                host.api.deploy_flow(f"relay-{number}", relay_flow(link, port, 1, topics=f"in/{number}"))
            host.api.connection.close()
            hosts.append((name, host.process))
        time.sleep(SETTLING_SECONDS)
        before = [(process.wake_ups(), process.cpu_seconds(), process.written_bytes()) for _, process in hosts]
        for _second in range(WATCH_SECONDS):
            time.sleep(1)
            for _, process in hosts:
                process.wake_ups()
        for (name, process), (wake_ups, cpu_seconds, written) in zip(hosts, before):
            cells = {
                "wake-ups/s": (process.wake_ups() - wake_ups) / WATCH_SECONDS,
                "CPU ms/s": (process.cpu_seconds() - cpu_seconds) / WATCH_SECONDS * 1e3,
                "KiB written": (process.written_bytes() - written) / 1024,
                "resident MB": process.megabytes("VmRSS"),
                "anonymous MB": process.megabytes("RssAnon"),
            }
            table.add(name, cells)
