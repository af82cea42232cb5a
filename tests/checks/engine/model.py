"""The reference model: the result of a workflow document according to the guides.

`expect(case)` returns an `Expected`. A case is a map of `document`, and optionally `files` (text by path), `params` (--param values, by
name or node.name) and `policy` (--on-failure). Decisions where the guides are silent are marked with `silent:`.
"""

import json

from expressions import Fail, evaluate, truth
from node_types import TYPES, outputs_of
from nodes import run
from values import ABSENT, KINDS

# Known bugs of the product, each with its actual behaviour. `run.py` distinguishes them from new ones.
FAULTS = {}
# Nodes that process a stream item by item.
BY_ITEM = ("Expression", "Template", "Switch")


class Edge:
    def __init__(self, at, connection, nodes):
        self.at, self.cycle, self.stream = at, connection.get("cycle"), bool(connection.get("stream"))
        self.source, port = ends(connection["from"], "output")
        self.target, self.input = ends(connection["to"], "input")
        self.port, _, path = port.partition(".")
        self.path = path.split(".") if path else []
        if self.cycle is not None:
            self.id = self.cycle.get("id") or f"{self.source}->{self.target}"


def ends(end, port):
    """The node and the port of a connection endpoint."""
    return (end["node"], end[port]) if isinstance(end, dict) else tuple(end.split(".", 1))


class State:
    """The status of a node: done, skipped or failed; `lost` if it or a dependency failed."""

    def __init__(self, status, outputs=None, lost=False):
        self.status, self.outputs, self.lost = status, outputs or {}, lost


class Expected:
    """The outputs of completed nodes, and the skipped ids. Of each list in `errors`, a run reports at least one."""

    def __init__(self):
        self.results, self.skipped, self.errors, self.turns, self.files, self.status = {}, [], [], {}, {}, ""


class Flow:
    """A workflow document with its run parameters."""

    def __init__(self, document, layers, fed, model, way):
        self.nodes, self.model, self.way = document["nodes"], model, way
        self.edges = [Edge(at, c, self.nodes) for at, c in enumerate(document.get("connections", []))]
        self.layers = [*layers, document.get("parameters") or {}]
        self.fed = fed
        self.flows = {(e.source, e.port) for e in self.edges if e.stream}

    def ports(self, node):
        """Inputs, outputs and whether any other name may be connected."""
        kind = self.nodes[node]["type"]
        if kind in TYPES:
            inputs, _, is_open = TYPES[kind]
            return inputs, outputs_of(self.nodes[node]), is_open
        inputs = {name: ("any", needed, ABSENT) for name, (_, needed) in self.inner_inputs(node).items()}
        if kind == "ForEach":
            return {"items": ("list", True, ABSENT), **inputs}, ["results"], False
        return inputs, [*self.inner_outputs(node), "results"], False

    def inner(self, node, fed=None, way=""):
        return Flow(self.nodes[node]["config"]["workflow"], [], fed or {}, self.model, way)

    def inner_inputs(self, node):
        """Maps each input of a nested workflow node to the inner inputs that it feeds, and whether they are required."""
        inner, config = self.inner(node), self.nodes[node]["config"]
        mapping = config.get("input_mapping")
        if mapping is None and self.nodes[node]["type"] == "Workflow":
            connected = {(e.target, e.input) for e in inner.edges if e.cycle is None}
            names = [(n, i) for n in inner.nodes for i in inner.named_inputs(n) if (n, i) not in connected]
            mapping = {f"{n}_{i}": f"{n}.{i}" for n, i in names}
        found = {}
        for name, ends in (mapping or {}).items():
            ends = [tuple(end.split(".", 1)) for end in (ends if isinstance(ends, list) else [ends])]
            found[name] = ends, any(inner.wanting(*end) for end in ends)
        return found

    def inner_outputs(self, node):
        mapping = self.nodes[node]["config"].get("output_mapping")
        if mapping is not None:
            return mapping
        inner = self.inner(node)
        followed = {e.source for e in inner.edges if e.cycle is None}
        return {f"{n}_{o}": f"{n}.{o}" for n in inner.nodes if n not in followed for o in inner.ports(n)[1]}

    def named_inputs(self, node):
        connected = [e.input for e in self.edges if e.target == node]
        return list(dict.fromkeys([*self.ports(node)[0], *connected, *(name for n, name in self.fed if n == node)]))

    def wanting(self, node, name):
        kind, needed, default = self.ports(node)[0].get(name, ("any", False, ABSENT))
        connected = any((e.target, e.input) == (node, name) for e in self.edges)
        return needed and not connected and self.bound(node, name) is ABSENT

    def bound(self, node, name):
        """The value from a run parameter, the config or the default, in this order."""
        for layer in self.layers:
            own = layer.get(node)
            if isinstance(own, dict) and name in own:
                return own[name]
            if name in layer and name not in self.nodes:
                return layer[name]
        inputs, _, _ = self.ports(node)
        if name in inputs:
            config = self.nodes[node].get("config") or {}
            return config[name] if config.get(name) is not None else inputs[name][2]
        return ABSENT

    def free(self, node):
        """Run parameters that reach a node under undeclared names."""
        known, found = self.named_inputs(node), {}
        if not self.ports(node)[2] or self.way:
            return found
        statics = {"expression", "template", "code", "transformations", "sandbox_mode", "timeout", "description"}
        for layer in reversed(self.layers):
            flat = {k: v for k, v in layer.items() if k not in self.nodes}
            for name, value in {**flat, **(layer.get(node) or {})}.items():
                if name not in known and name not in statics:
                    found[name] = value
        return found

    # Execution.

    def whole(self):
        return self.scope(list(self.nodes), [e for e in self.edges], {}, {})

    def scope(self, ids, forward, entering, ways):
        """The states of `ids` after one pass. `entering` holds the states of outside nodes by edge; `ways` holds the states
        after the previous iteration by back edge."""
        states = {}
        for group in components(ids, forward):
            inside = [e for e in forward if e.source in group and e.target in group]
            into = {e: states[e.source] for e in forward if e.target in group and e.source not in group}
            into |= {e: state for e, state in entering.items() if e.target in group}
            back = {e: state for e, state in ways.items() if e.target in group}
            if self.model.policy != "continue" and any(state.lost for state in into.values()):
                states |= {node: State("skipped", lost=True) for node in group}
            elif any(e.cycle is not None for e in inside):
                states |= self.cycle(group, inside, into, back)
            elif len(group) > 1:
                states |= self.pipeline(group, inside, into, back)
            else:
                states[group[0]] = self.node(group[0], into, back)
        return states

    def cycle(self, ids, inside, into, around):
        names = {e.id for e in inside if e.cycle is not None}
        back = [e for e in inside if e.cycle is not None and e.cycle.get("parent") not in names - {e.id}]
        forward = [e for e in inside if e not in back]
        most = min(e.cycle.get("max_iterations", 100) for e in back)
        ways, turn = around, 0
        while True:
            states = self.scope(ids, forward, into, ways)
            for node, state in states.items():
                self.model.turns.setdefault(self.way + node, []).append(state.outputs)
            if any(state.status == "failed" or state.lost for state in states.values()):
                lost = self.model.policy != "continue"
                return {node: State(state.status, state.outputs, lost or state.lost) for node, state in states.items()}
            left = all(e.port not in states[e.source].outputs for e in back)
            try:
                ended = left or self.ends(ids, back, states, turn)
            except Fail:
                self.model.errors.append([self.way + ids[0]])
                return {node: State("failed", lost=self.model.policy != "continue") for node in ids}
            turn += 1
            if ended or turn >= most:
                return states
            # Values on a back edge of an enclosing cycle persist across iterations.
            ways = around | {e: states[e.source] for e in back}

    def pipeline(self, ids, inside, into, back):
        """Nodes joined by streams are one unit: they fail together."""
        known, states = len(self.model.errors), {}
        for [node] in components(ids, inside, joined=False):
            own = {e: states[e.source] for e in inside if e.target == node}
            own |= {e: state for e, state in into.items() if e.target == node}
            states[node] = self.node(node, own, {e: state for e, state in back.items() if e.target == node})
            if len(self.model.errors) > known:
                return {node: State("failed", lost=True) for node in ids}
        return states

    def ends(self, ids, back, states, turn):
        for name in {e.id for e in back}:
            own = [e for e in back if e.id == name]
            leaving = [states[e.source].outputs for e in own]
            variables = {node: states[node].outputs for node in ids}
            for outputs in leaving:
                for value in outputs.values():
                    variables |= value if isinstance(value, dict) else {}
            for outputs in leaving:
                variables |= outputs
            variables["iteration"] = turn
            for e in own:
                if e.cycle.get("until") and truth(evaluate(e.cycle["until"], variables)):
                    return True
                if e.cycle.get("while") and not truth(evaluate(e.cycle["while"], variables)):
                    return True
        return False

    def value(self, edge, state):
        """The value of a connection. A path that does not resolve fails the consuming node."""
        value = state.outputs.get(edge.port, ABSENT)
        for part in edge.path if value is not ABSENT else []:
            if isinstance(value, dict) and part in value:
                value = value[part]
            elif isinstance(value, list) and part.isdigit() and int(part) < len(value):
                value = value[int(part)]
            else:
                raise Fail(f"no {part}")
        return value

    def node(self, node, into, ways):
        inputs, _, is_open = self.ports(node)
        try:
            given, streamed = {}, None
            alive = not into
            for name in self.named_inputs(node):
                value, cut = self.fed.get((node, name), ABSENT), False
                # The values of several connections into an input are joined. Those of back edges replace the others.
                values = []
                for e, state in sorted(into.items(), key=lambda pair: pair[0].at):
                    if e.input == name:
                        came = self.value(e, state)
                        # A failed node does not count as an untaken branch.
                        alive |= came is not ABSENT or state.status == "failed"
                        cut |= came is ABSENT
                        values += [] if came is ABSENT else [came]
                        streamed = name if e.stream else streamed
                for e, state in ways.items():
                    if e.input == name:
                        came = self.value(e, state)
                        cut |= came is ABSENT
                        values = values if came is ABSENT else [came]
                if len(values) > 1 and not all(isinstance(came, list) for came in values):
                    raise Fail(f"{name} has several sources")
                if values:
                    value = values[0] if len(values) == 1 else [item for came in values for item in came]
                if value is ABSENT:
                    value = self.bound(node, name)
                    # With free input names, a connection without a value yields null.
                    value = None if value is ABSENT and cut and is_open else value
                given[name] = value
            lacking = False
            for name, (kind, needed, _) in inputs.items():
                value = given[name]
                lacking |= needed and value is ABSENT
                if value is not ABSENT and not KINDS[kind](value) and (needed or value is not None):
                    raise Fail(f"{name} is no {kind}")
            if not alive or lacking:
                return State("skipped")
            return State("done", self.work(node, given, streamed))
        except Fail as failure:
            if not isinstance(failure, Inside):
                self.model.errors.append([self.way + node])
            return State("failed", lost=True)

    def work(self, node, given, streamed):
        kind = self.nodes[node]["type"]
        if kind == "Workflow":
            return self.nested(node, given)
        if kind == "ForEach":
            return self.each(node, given)
        if kind == "Delay":
            if given["seconds"] * 1000 > self.nodes[node].get("timeout_ms", 1e9):
                raise Fail("it took too long")
        others = self.free(node)
        if streamed and kind in BY_ITEM:
            return self.by_item(node, given, others, streamed)
        described = self.nodes[node]
        if streamed:
            described = {**described, "config": {**described.get("config", {}), "streamed": True}}
        return run(described, given, others, self.model.world)

    def by_item(self, node, given, others, streamed):
        """On a stream, a single-value node processes the items one by one."""
        found = {name: [] for name in self.ports(node)[1]}
        for item in given[streamed]:
            for name, value in run(self.nodes[node], {**given, streamed: item}, others, self.model.world).items():
                found[name].append(value)
        return found

    def nested(self, node, given):
        fed = {end: given[name] for name, (ends, _) in self.inner_inputs(node).items() for end in ends}
        inner = self.inner(node, fed, f"{self.way}{node}/")
        states = inner.whole()
        if any(state.status == "failed" for state in states.values()):
            raise Inside("something in it failed")
        found = {}
        for name, end in self.inner_outputs(node).items():
            value = inner.tap(end, states)
            if value is not ABSENT:
                found[name] = value
        found["results"] = {n: inner.kept(n, s) if s.status == "done" else None for n, s in states.items()}
        return found

    def tap(self, end, states):
        edge = Edge(0, {"from": end, "to": "."}, self.nodes)
        return self.value(edge, states[edge.source])

    def each(self, node, given):
        config, results, failures = self.nodes[node]["config"], [], []
        ends = config["item"] if isinstance(config["item"], list) else [config["item"]]
        shared = {end: given[name] for name, (ends_, _) in self.inner_inputs(node).items() for end in ends_}
        outer = self.model.errors
        for item in given["items"]:
            self.model.errors = []
            inner = self.inner(
                node, {**shared, **{tuple(end.split(".", 1)): item for end in ends}}, f"{self.way}{node}/"
            )
            states = inner.whole()
            value = None
            if not self.model.errors:
                try:
                    value = inner.tap(config.get("output") or next(iter(self.inner_outputs(node).values())), states)
                except Fail:
                    self.model.errors = [[self.way + node]]
            failures += [name for names in self.model.errors for name in names]
            results.append(None if value is ABSENT else value)
        self.model.errors = outer
        if failures and config.get("on_error", "fail") == "fail":
            # Which failing item cancels the others is nondeterministic.
            outer.append(failures)
            raise Inside("an item failed")
        return {"results": results}

    def kept(self, node, state):
        """Streamed outputs are not part of the results."""
        if self.nodes[node]["type"] == "Switch" and any(flowing == node for flowing, _ in self.flows):
            # Nor are the other outputs of a node that runs per item.
            return {}
        return {name: value for name, value in state.outputs.items() if (node, name) not in self.flows}


class Inside(Fail):
    """A failure inside the node that is already reported."""


class Model:
    def __init__(self, policy, case, faults):
        self.policy, self.faults = policy, faults
        self.errors, self.turns = [], {}
        self.world = {"files": dict(case.get("files", {})), "signals": case.get("signals", {})}


def components(ids, edges, joined=True):
    """Groups of nodes that feed each other or are joined by streams, in an order in which they can run."""
    after = {node: [e.target for e in edges if e.source == node] for node in ids}
    for e in edges:
        if joined and e.stream:
            after[e.target].append(e.source)
    reach = {}
    for start in ids:
        seen, todo = set(), list(after[start])
        while todo:
            node = todo.pop()
            if node not in seen:
                seen.add(node)
                todo += after[node]
        reach[start] = seen
    groups, grouped = [], set()
    for node in ids:
        if node not in grouped:
            groups.append([n for n in ids if n == node or n in reach[node] and node in reach[n]])
            grouped |= set(groups[-1])
    ready, done = [], set()
    while groups:
        group = next(g for g in groups if all(e.source in done or e.source in g for e in edges if e.target in g))
        groups.remove(group)
        ready.append(group)
        done |= set(group)
    return ready


def expect(case, faults=()):
    """The expected result of `case`; under fail_fast, the outputs of each node if it runs."""
    document = case["document"]
    policy = case.get("policy") or document.get("on_failure") or "fail_fast"
    model = Model(policy, case, faults)
    layer = {}
    for name, value in (case.get("params") or {}).items():
        node, _, inner = name.partition(".")
        if inner:
            layer.setdefault(node, {})[inner] = value
        else:
            layer[name] = value
    flow = Flow(document, [layer], {}, model, "")
    states = flow.whole()
    found = Expected()
    found.policy, found.errors, found.turns, found.files = policy, model.errors, model.turns, model.world["files"]
    found.results = {node: flow.kept(node, state) for node, state in states.items() if state.status == "done"}
    found.skipped = [node for node in flow.nodes if states[node].status == "skipped"]
    found.status = "failed" if model.errors else "completed"
    return found


if __name__ == "__main__":
    import sys

    expected = expect(json.load(sys.stdin))
    print(expected.status, expected.results, expected.skipped, expected.errors)
