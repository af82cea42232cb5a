"""The module `edgeflow` for node classes that were written for EdgeFlow, and the calls that run them in a flow.

The document does the wiring, so the classes here have no broker and no loop of their own.
"""

from __future__ import annotations

import contextlib
import os
import time
import types
from collections.abc import Iterator
from typing import Any, Callable

from .arrays import NodeError

DEFAULT_FPS = 30


class Frame:
    """A picture or bytes with metadata, which a producer may return in place of the picture alone."""

    def __init__(self, frame_id: int = 0, timestamp: float = 0.0, meta: Any = None, data: Any = None) -> None:
        self.frame_id = frame_id
        self.timestamp = timestamp
        self.meta = meta or {}
        self.data = data

    def mark(self, step: str) -> None:
        self.meta.setdefault("trace", {})[step] = time.time()


class EdgeNode:
    # These belong to the class, so that they are no part of a stored state. `construct` sets them.
    name = ""
    hostname = ""
    running = True

    def __init__(self, broker: Any = None, **settings: Any) -> None:
        self.broker = broker
        vars(self).update(settings)

    def setup(self) -> None:
        pass

    def teardown(self) -> None:
        pass

    def send_result(self, frame: Frame) -> None:
        SENT.append(frame)


class ProducerNode(EdgeNode):
    fps: float = DEFAULT_FPS


class ConsumerNode(EdgeNode):
    pass


class SinkNode(EdgeNode):
    pass


# What the code has passed to `send_result` during the current call.
SENT: list[Frame] = []


def replaced_by(name: str, way_out: str) -> type:
    """Returns a base class that can be imported, and whose subclasses say what to use instead."""

    def refuse(_self: Any, *_arguments: Any, **_settings: Any) -> None:
        raise NodeError(f"a `{name}` of EdgeFlow cannot be a `Python` node", way_out)

    return type(name, (EdgeNode,), {"__init__": refuse})


NODE_CLASSES = {
    "EdgeNode": EdgeNode,
    "ProducerNode": ProducerNode,
    "ConsumerNode": ConsumerNode,
    "SinkNode": SinkNode,
    "FusionNode": replaced_by("FusionNode", "put a `Fuse` node before a `ConsumerNode`"),
    "GatewayNode": replaced_by("GatewayNode", "use the node type `Gateway`"),
}
MODULES: dict[str, dict[str, Any]] = {
    "edgeflow": {**NODE_CLASSES, "Frame": Frame},
    "edgeflow.nodes": NODE_CLASSES,
    "edgeflow.nodes.base": NODE_CLASSES,
    "edgeflow.nodes.producer": NODE_CLASSES,
    "edgeflow.nodes.consumer": NODE_CLASSES,
    "edgeflow.nodes.sink": NODE_CLASSES,
    "edgeflow.comms": {"Frame": Frame},
    "edgeflow.comms.frame": {"Frame": Frame},
    "edgeflow.config": {"settings": types.SimpleNamespace()},
}


def construct(node_class: type[EdgeNode], node: dict[str, Any], arguments: dict[str, Any]) -> EdgeNode:
    EdgeNode.name = node["id"]
    EdgeNode.hostname = os.environ.get("HOSTNAME") or node_name()
    made = node_class(**arguments)
    if node["is_source"] and not isinstance(made, ProducerNode):
        raise NodeError(f"`{node_class.__name__}` takes frames, and no link leads to it", "give the node a `from`")
    if isinstance(made, ProducerNode) and not node["is_source"]:
        raise NodeError(f"`{node_class.__name__}` is a `ProducerNode`, which takes no frames", "remove `from`")

    if isinstance(made, ProducerNode) and node["fps"] is not None:
        made.fps = node["fps"]
    return made


def node_name() -> str:
    with contextlib.suppress(OSError):
        return os.uname().nodename
    return "localhost"


def call_of(node: Any, is_paced: bool) -> Callable[..., Iterator[Any]]:
    """Returns the generator function that a flow calls. `is_paced` tells that the flow keeps a producer's rate."""

    def produce(meta: dict[str, Any]) -> Iterator[Any]:
        due = time.monotonic()
        while node.running:
            if not is_paced and node.fps > 0:
                time.sleep(max(0.0, due - time.monotonic()))
                due = max(due + 1 / node.fps, time.monotonic())
            SENT.clear()
            result = node.loop()
            yield from unpack([*SENT, result], meta, {})
            if result is None:
                return

    def consume(data: Any, meta: dict[str, Any]) -> Iterator[Any]:
        SENT.clear()
        result = node.loop(data)
        if isinstance(node, SinkNode):
            return
        if isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], dict):
            result = Frame(meta=result[1], data=result[0])
        yield from unpack([*SENT, result], meta, dict(meta))

    return produce if isinstance(node, ProducerNode) else consume


def unpack(results: list[Any], meta: dict[str, Any], incoming: dict[str, Any]) -> Iterator[Any]:
    """Yields the data of each result, while `meta` holds its metadata."""
    for result in results:
        meta.clear()
        meta.update(incoming)
        if isinstance(result, Frame):
            meta.update(result.meta)
            yield result.data
        elif result is not None:
            yield result
