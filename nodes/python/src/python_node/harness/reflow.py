"""The names that files written for REFlow import, so that their functions load without that package.

The document does the wiring. The stages here accept REFlow's calls, because many files make them on import.
"""

from __future__ import annotations

from typing import Any, Callable

from .arrays import NodeError


class EndOfStreamException(Exception):
    """Ends a producer."""


class Wiring:
    def __init__(self, *_arguments: Any, **_settings: Any) -> None:
        pass

    def with_producer_fn(self, _function: Any) -> Wiring:
        return self

    with_transform_fn = with_consumer_fn = with_producer_fn

    def send_to(self, stage: Wiring, *_arguments: Any, **_settings: Any) -> Wiring:
        return stage


class Engine:
    def __init__(self, *_arguments: Any, **_settings: Any) -> None:
        hint = 'move that code below `if __name__ == "__main__":`'
        raise NodeError("the file starts an engine or a cluster of REFlow when it is imported", hint)


def flow_connector_factory(init_fn: Callable[..., Any]) -> Callable[..., Any]:
    """Leaves the function as it is. The node calls it with the arguments in its config."""
    return init_fn


def is_end_of_stream(error: BaseException) -> bool:
    # The name also matches the class of an installed REFlow.
    return any(kind.__name__ == "EndOfStreamException" for kind in type(error).__mro__)


STAGES = dict.fromkeys(["FlowStage", "EventSource", "EventTransformer", "EventSink"], Wiring)
POLICIES = dict.fromkeys(["LocalRoutingPolicy", "KeyBasedRoutingPolicy", "LoadBalancedRoutingPolicy"], Wiring)
MODULES: dict[str, dict[str, Any]] = {
    "reflow": {**STAGES, "flow_connector_factory": flow_connector_factory},
    "reflow.typedefs": {"EndOfStreamException": EndOfStreamException},
    "reflow.cluster": {"FlowCluster": Engine},
    "reflow.flow_engine": {"FlowEngine": Engine},
    "reflow.internal": {},
    "reflow.internal.network": {},
    "reflow.internal.worker": POLICIES,
}
