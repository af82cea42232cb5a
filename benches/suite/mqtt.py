"""The CPU time of a message that goes MQTT in, filter, MQTT out. The filter passes 9 of 10 JSON messages."""

import contextlib
import json
import shutil
import statistics
from collections.abc import Callable, Iterator
from functools import partial

from .broker import MessageLoad, start_broker
from .hosts import start_host
from .processes import PROGRAM, Process, scratch_folder
from .table import Table

# The messages a second, or 0 for a burst, and their number.
LOADS = {"100/s": (100, 120), "1,000/s": (1000, 1000), "burst": (0, 10_000)}

Contender = Callable[[int, int], contextlib.AbstractContextManager[Process]]


def relay_flow(link: str, port: int, qos: int, **source: object) -> dict[str, object]:
    broker = {"broker": f"mqtt://127.0.0.1:{port}", "qos": qos}
    nodes = {
        "in": {"type": "MQTTSubscribe", "config": {**broker, "topics": "in", "format": "json", **source}},
        "keep": {"type": "Filter", "config": {"field": "payload.t", "operator": ">", "value": 0}},
        # Otherwise a message would keep its topic.
        "unwrap": {"type": "Expression", "config": {"expression": "message.payload"}},
        "out": {"type": "MQTTPublish", "config": {**broker, "topic": "out"}},
    }
    links = [("in.messages", "keep.data"), ("keep.filtered_data", "unwrap.message"), ("unwrap.result", "out.messages")]
    connections = [{"from": output, "to": target, "stream": link} for output, target in links]
    return {"format": "1.0", "nodes": nodes, "connections": connections}


@contextlib.contextmanager
def flow_run(link: str, port: int, qos: int, **source: object) -> Iterator[Process]:
    with scratch_folder() as folder:
        (folder / "flow.json").write_text(json.dumps(relay_flow(link, port, qos, **source)))
        with Process([PROGRAM, "flow", "run", "flow.json", "--quiet"], folder) as process:
            yield process


@contextlib.contextmanager
def on_host(port: int, qos: int) -> Iterator[Process]:
    with start_host() as host:
        host.api.deploy_flow("relay", relay_flow("reliable", port, qos))
        yield host.process


@contextlib.contextmanager
def bare_relay(files: list[str], port: int, qos: int) -> Iterator[Process]:
    with scratch_folder() as folder, Process(["bench-relay", str(port), str(qos), *files], folder) as process:
        yield process


@contextlib.contextmanager
def node_red(port: int, qos: int) -> Iterator[Process]:
    def node(name: str, kind: str, wires: list[list[str]], **config: object) -> dict[str, object]:
        return {"id": name, "type": kind, "z": "tab", "x": 0, "y": 0, "wires": wires, **config}

    rule = {"t": "gt", "v": "0", "vt": "num"}
    flows = [
        {"id": "tab", "type": "tab"},
        {"id": "broker", "type": "mqtt-broker", "broker": "127.0.0.1", "port": port, "protocolVersion": 5},
        node("in", "mqtt in", [["keep"]], broker="broker", topic="in", qos=str(qos), datatype="json"),
        node("keep", "switch", [["out"]], property="payload.t", propertyType="msg", rules=[rule]),
        node("out", "mqtt out", [], broker="broker", topic="out", qos=str(qos)),
    ]
    settings = {"uiHost": "127.0.0.1", "httpAdminRoot": False, "httpNodeRoot": False, "telemetry": {"enabled": False}}
    with scratch_folder() as folder:
        (folder / "flows.json").write_text(json.dumps(flows))
        (folder / "settings.js").write_text(f"module.exports = {json.dumps(settings)}")
        command = ["node-red", "--userDir", ".", "--settings", str(folder / "settings.js"), "flows.json"]
        with Process(command, folder) as process:
            yield process


def relay(contender: Contender, qos: int) -> dict[str, float]:
    cells = {}
    with start_broker() as port, contender(port, qos) as process:
        load = MessageLoad(port, qos)
        process.wait_until(load.is_relayed)
        # A JIT compiler needs this.
        load.send(5000, 0)
        for name, (rate, count) in LOADS.items():
            before = process.cpu_seconds()
            latencies = load.send(count, rate)
            cells[f"QoS {qos}: {name}"] = (process.cpu_seconds() - before) / count * 1e6
            if rate == 1000 and qos == 0:
                cells = {"delay at 1,000/s, ms": statistics.median(latencies) * 1e3, **cells}
    return cells


def measure(table: Table) -> None:
    contenders: dict[str, Contender] = {
        "floor: a bare relay": partial(bare_relay, []),
        "`flow run`": partial(flow_run, "reliable"),
        "on a host": on_host,
        "`linger_ms: 10`": partial(flow_run, "reliable", linger_ms=10),
        "floor: a relay that syncs": partial(bare_relay, ["log"]),
        "durable links": partial(flow_run, "durable"),
        "durable links, `linger_ms: 10`": partial(flow_run, "durable", linger_ms=10),
    }
    if shutil.which("node-red"):
        contenders["Node-RED"] = node_red
    else:
        table.skipped.add("Node-RED")
    for _ in range(table.rounds):
        for qos in (0, 1):
            for name, contender in contenders.items():
                table.add(name, relay(contender, qos))
