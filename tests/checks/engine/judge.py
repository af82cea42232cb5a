"""Finds a difference in a case and shrinks the case."""

import collections
import json

import model
from expressions import Unsure
from lab import observe
from verdict import verdict


def judge(lab, case, seed, count=None, local_only=False):
    """Returns the first difference as (kind, text). If known faults explain it, the kind names them."""
    observed = observe(lab, case, seed, collections.Counter() if count is None else count, local_only)
    different = verdict(case, observed)
    if not different:
        return None
    faults = list(model.FAULTS)
    if not explains(case, observed, faults):
        return different
    for fault in model.FAULTS:
        fewer = [other for other in faults if other != fault]
        faults = fewer if explains(case, observed, fewer) else faults
    return " and ".join(faults), different[1]


def explains(case, observed, faults):
    try:
        return not verdict(case, observed, faults)
    except Unsure:
        return False


def smaller(case):
    """Variants of the case with one element removed."""
    document = case["document"]
    nodes, connections = document["nodes"], document["connections"]

    def but(**changes):
        return {**case, "document": {**document, **changes}}

    def without(gone):
        return but(
            nodes={k: v for k, v in nodes.items() if k not in gone},
            connections=[
                c
                for c in connections
                if not {model.ends(c["from"], "output")[0], model.ends(c["to"], "input")[0]} & gone
            ],
        ) | {"params": {k: v for k, v in (case.get("params") or {}).items() if k.split(".")[0] not in gone}}

    size = len(nodes) // 2
    while size:
        for at in range(0, len(nodes), size):
            yield without(set(list(nodes)[at : at + size]))
        size //= 2
    for at in range(len(connections)):
        yield but(connections=connections[:at] + connections[at + 1 :])
    for key in document:
        if key not in ("format", "name", "nodes", "connections"):
            yield {**case, "document": {k: v for k, v in document.items() if k != key}}
    for key in ("params", "policy", "files"):
        if case.get(key):
            yield {k: v for k, v in case.items() if k != key}
            if isinstance(case[key], dict):
                yield from ({**case, key: {k: v for k, v in case[key].items() if k != name}} for name in case[key])
    for node, described in nodes.items():
        for option in set(described) - {"type", "config"}:
            yield but(nodes={**nodes, node: {k: v for k, v in described.items() if k != option}})
        for name, value in described.get("config", {}).items():
            config = {k: v for k, v in described["config"].items() if k != name}
            yield but(nodes={**nodes, node: {**described, "config": config}})
            if name == "workflow":
                for inner in smaller({"document": value}):
                    yield but(nodes={**nodes, node: {**described, "config": {**described["config"], name: inner["document"]}}})
            for simple in {"expression": ["1", "x", "[x]", "1 // 0", "x is defined"], "template": ["a", "{{ x }}"]}.get(
                name, []
            ):
                if len(simple) < len(value):
                    yield but(nodes={**nodes, node: {**described, "config": {**described["config"], name: simple}}})
        if described["type"] not in ("Expression",) and len(json.dumps(described)) > 60:
            for text in ("1", "x"):
                yield but(nodes={**nodes, node: {"type": "Expression", "config": {"expression": text}}})


def reduce(lab, case, seed, kind, most=160):
    """The smallest case that was found with a difference of the same kind."""
    end = lab.runs + most
    local = (judge(lab, case, seed, None, True) or [None])[0] == kind
    again = True
    while again and lab.runs < end:
        again = False
        for less in smaller(case):
            try:
                different = judge(lab, less, seed, None, local)
            except (Unsure, KeyError, ValueError, TypeError, StopIteration, IndexError, AttributeError, RecursionError):
                continue
            if different and different[0] == kind and '"refused"' not in different[1]:
                case, again = less, True
                break
            if lab.runs >= end:
                break
    return case
