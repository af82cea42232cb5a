"""Generates valid random workflow documents. `case(seed)` returns a case for model.py, deterministically."""

import json
import random
import sys

import flows
from files import Files
from lists import Lists
from maker import Base
from scopes import Scopes
from steps import Steps


class Maker(Steps, Lists, Scopes, Files, Base):
    """Generates documents with all kinds of nodes."""

    def grow(self, count):
        kinds = {
            "expression": 6, "template": 2, "listed": 5, "merge": 2, "switch": 2, "choice": 2, "splitter": 1, "batches": 1, "delay": 1,
            "cycle": 2, "nested": 2, "each": 2, "cache": 1, "stream": 2, "stored": 1, "failing": 1, "python": 1, "saga": 0.7, "signal": 0.7,
        }  # fmt: skip
        if self.depth:
            for kind in ("stream", "stored", "cache", "python", "saga", "signal"):
                kinds.pop(kind)
        if self.depth > 1:
            kinds.pop("nested")
            kinds.pop("each")
        kinds = {kind: weight * self.wants.get(kind, 1) for kind, weight in kinds.items()}
        kinds["expression"] += 0.5
        goal = len(self.nodes) + count
        while len(self.nodes) < goal:
            kind = self.dice.choices(list(kinds), list(kinds.values()))[0]
            self.offer(getattr(self, kind)())

    def document(self, name):
        connections = list(self.connections)
        nodes = dict(self.nodes)
        if self.chance(0.3):
            # The order of nodes in a document is irrelevant.
            nodes = dict(self.dice.sample(list(nodes.items()), len(nodes)))
        return {"format": "1.0", "name": name, "nodes": nodes, "connections": connections}


def case(seed):
    dice = random.Random(seed)
    if dice.random() < 0.08:
        return flows.case(Maker(dice, 0, None, {}))
    policy = dice.choice([None, "fail_fast", "skip_dependents", "skip_dependents", "continue", "continue"])
    names = [
        "template",
        "listed",
        "merge",
        "switch",
        "choice",
        "splitter",
        "batches",
        "delay",
        "cycle",
        "nested",
        "each",
        "cache",
        "stream",
        "stored",
        "failing",
        "saga",
        "signal",
    ]
    wants = {name: dice.choice([0, 0.3, 1, 1, 3]) for name in names}
    if dice.random() < 0.08:
        wants |= {"sent": 1, "signal": 9}
    wants["python"] = 1 if dice.random() < 0.06 else 0
    if dice.random() < 0.5:
        wants["failing"] = 0
    maker = Maker(dice, 0, policy, wants)
    maker.grow(dice.choice([3, 4, 5, 6, 8, 10, 14, 20, 28, 38]))
    document = maker.document(f"case {seed}")
    made = {"document": document, "files": maker.files, "params": maker.params}
    if maker.signals:
        made["signals"] = maker.signals
    if policy and dice.random() < 0.6:
        document["on_failure"] = policy
    elif policy:
        made["policy"] = policy
        if dice.random() < 0.3:
            # Command-line parameters override those of the document.
            document["on_failure"] = dice.choice(["fail_fast", "skip_dependents", "continue"])
    if maker.params and dice.random() < 0.3:
        # Some of them are set in the document.
        for name in dice.sample(list(maker.params), dice.randint(1, len(maker.params))):
            node, _, inner = name.partition(".")
            document.setdefault("parameters", {}).setdefault(node, {})[inner] = maker.params[name]
            if dice.random() < 0.6:
                del maker.params[name]
    if dice.random() < 0.06 and any(node["type"] == "Expression" for node in document["nodes"].values()):
        maker.params[dice.choice(["free", "x"])] = maker.literal("int")
    if dice.random() < 0.15:
        rename(made, dice)
    return made


def rename(made, dice):
    """Puts dots and spaces into node ids, so connections must name node and port separately."""
    document = made["document"]
    parameters = [*(made["params"] or {}), *(document.get("parameters") or {})]
    in_cycles = {end.split(".")[0] for c in document["connections"] if "cycle" in c for end in (c["from"], c["to"])}
    ids = [n for n in document["nodes"] if n not in in_cycles and not any(p.split(".")[0] == n for p in parameters)]
    new = {
        node: f"{dice.choice(['load.', 'Nr ', 'a-', 'é.result.'])}{node}"
        for node in dice.sample(ids, (len(ids) + 1) // 2)
    }
    document["nodes"] = {new.get(node, node): described for node, described in document["nodes"].items()}
    for connection in document["connections"]:
        for end, port in (("from", "output"), ("to", "input")):
            node, _, name = connection[end].partition(".")
            if node in new:
                connection[end] = {"node": new[node], port: name}


if __name__ == "__main__":
    print(json.dumps(case(int(sys.argv[1])), indent=1, ensure_ascii=False))
