"""Runs each usual job once, for the trace of .ci/arrange."""

import json
import subprocess
import time

from . import mqtt, serving, tables
from .broker import MessageLoad, start_broker
from .hosts import TRIVIAL_WORKFLOW, Host, start_host
from .processes import PROGRAM, scratch_folder

# The monitor samples and saves every 15 s.
IDLE_SECONDS = 16


def serve_requests(host: Host) -> None:
    host.api.call("PUT", "/workflows/trivial", TRIVIAL_WORKFLOW)
    for _ in range(500):
        host.api.call("POST", "/workflows/trivial/execute", serving.REQUEST)
    host.api.call("PUT", "/data/stock", {})
    host.api.call("POST", "/data/stock/entries", {"writes": [{"key": "bolt", "put": {"stock": 7}}]})
    for path in ("/data/stock/entries/bolt", "/health", "/ready", "/runs", "/flows"):
        host.api.call("GET", path)


def relay_messages(host: Host, link: str, qos: int) -> None:
    with start_broker() as port:
        host.api.deploy_flow(link, mqtt.relay_flow(link, port, qos))
        load = MessageLoad(port, qos)
        host.process.wait_until(load.is_relayed)
        load.send(100, 100)


def group_rows(file: str) -> None:
    with scratch_folder() as folder:
        tables.generate(folder / file, tables.DISTINCT_ROWS)
        (folder / "group.json").write_text(json.dumps(tables.workflow(file)))
        subprocess.check_output([PROGRAM, "run", "group.json"], cwd=folder)


def main() -> None:
    with start_host() as host, start_host(is_device=True) as device:
        serve_requests(host)
        relay_messages(host, "reliable", 0)
        relay_messages(host, "durable", 1)
        serve_requests(device)
        for file, _ in tables.FORMATS.values():
            group_rows(file)
        time.sleep(IDLE_SECONDS)


if __name__ == "__main__":
    main()
