"""Generates cycles, nested workflows and per-item workflows."""

from maker import Port


class Scopes:
    """Adds nodes that run more than once or contain other nodes."""

    def cycle(self):
        d = self.dice
        before = self.inside
        start, step = d.randint(0, 9), d.randint(1, 4)
        first, [port] = self.add(
            "Expression",
            {"expression": f"((x if x is defined and x is not none else {start}) + {step}) % 97"},
            [("result", "int", False)],
        )
        if self.chance(0.4) and (outside := self.find("int")):
            self.connect(outside, first, "y" if self.chance(0.7) else "x")
        ring, self.inside = [port], [port]
        for _ in range(d.choice([0, 0, 1, 2, 3])):
            kind = d.choice(
                ["expression", "expression", "switch", "checker", "delay", "nested", "list", "each", "merge"]
            )
            last = ring[-1]
            if kind == "expression":
                names = {"x": ("int", last.rare)}
                other = self.find("int") if self.chance(0.5) else None
                if other:
                    names["z"] = "int", other.rare
                node, [port] = self.add(
                    "Expression",
                    {"expression": f"({self.source('int', names)} + x) % 97"},
                    [("result", "int", last.rare)],
                )
                if other:
                    self.connect(other, node, "z")
                self.connect(last, node, "x")
            elif kind == "switch":
                node, ports = self.add(
                    "Switch",
                    {"operator": d.choice(["<", "<", "!="]), "value": d.randint(5, 60)},
                    [("true_output", "int", True), ("false_output", "int", True)],
                )
                self.connect(last, node, "input_data")
                port, out = ports
                self.pool.append(out)
            elif kind == "checker":
                config = d.choice(
                    [
                        {"threshold": d.randint(5, 60)},
                        {"mode": "stability"},
                        {"mode": "expression", "expression": "value > 20"},
                    ]
                )
                node, [port, history] = self.add(
                    "ConvergenceChecker", config, [("value", "int", last.rare), ("history", "any", last.rare)]
                )
                self.connect(last, node, "value")
                own = (
                    {"id": "ring" + first, "max_iterations": 9}
                    if self.chance(0.6)
                    else {"max_iterations": d.randint(1, 12)}
                )
                self.connect(history, node, "history", cycle=own)
            elif kind == "each":
                inner = {
                    "nodes": {"i1": {"type": "Expression", "config": {"expression": "(x * 2 + 1) % 97"}}},
                    "connections": [],
                }
                inner |= {"format": "1.0", "name": "inner"}
                config = {"workflow": inner, "item": "i1.x", "output": "i1.result"}
                node, found = self.add("ForEach", config, [("results", "ints", last.rare)])
                before_it, [items] = self.add("Expression", {"expression": "[x, 3]"}, [("result", "ints", last.rare)])
                self.connect(last, before_it, "x")
                self.connect(items, node, "items")
                port = Port(f"{node}.results.0", "int", last.rare)
            elif kind == "merge":
                node, [port] = self.add("Merge", {}, [("merged_data", "int", last.rare)])
                self.connect(last, node, "data2")
            elif kind == "delay":
                node, [port] = self.add("Delay", {"seconds": 0}, [("data", "int", last.rare)])
                self.connect(last, node, "data")
            elif kind == "nested":
                inner = {
                    "nodes": {"i1": {"type": "Expression", "config": {"expression": "(x + 1) % 97"}}},
                    "connections": [],
                }
                inner |= {"format": "1.0", "name": "inner"}
                node, [port] = self.add(
                    "Workflow",
                    {"workflow": inner, "input_mapping": {"p": "i1.x"}, "output_mapping": {"q": "i1.result"}},
                    [("q", "int", last.rare)],
                )
                self.connect(last, node, "p")
            else:
                node, [port] = self.add(
                    "Expression", {"expression": "[x, x + 1, x * 2]|sum % 97"}, [("result", "int", last.rare)]
                )
                self.connect(last, node, "x")
            ring.append(port)
            self.inside = ring
        last = ring[-1]
        output = last.name.split(".", 1)[1]
        shared = any(c.get("cycle", {}).get("id") == "ring" + first for c in self.connections)
        mark = {"max_iterations": 9 if shared else d.randint(1, 9), "id": "ring" + first}
        if self.chance(0.6):
            test = d.choice(
                [
                    f"{last.name if '.0' in output else output} {{}} {d.randint(5, 60)}",
                    f"{first}.result {{}} {d.randint(5, 60)}",
                    f"iteration {{}} {d.randint(0, 6)}",
                ]
            )
            mark |= {"until": test.format(">=")} if self.chance(0.5) else {"while": test.format("<")}
        if self.chance(0.12):
            # An inner cycle in the first node, run in each iteration of the outer one.
            own = {"max_iterations": d.randint(1, 3), "id": "own" + first, "parent": "ring" + first}
            expression = self.nodes[first]["config"]["expression"]
            self.nodes[first]["config"]["expression"] = (
                f"({expression} + (o if o is defined and o is not none else 0)) % 97"
            )
            self.connect(ring[0], first, "o", cycle=own)
        self.connect(last, first, "x", cycle=mark)
        self.inside = before
        return ring

    def nested(self):
        inner = type(self)(self.dice, self.depth + 1, self.policy, self.wants)
        inner.grow(self.dice.randint(1, 5))
        holes, config = [], {"workflow": inner.document("inner")}
        for end, kind in inner.holes:
            node, _, name = end.partition(".")
            if inner.nodes[node]["type"] not in ("Expression", "Template") and self.chance(0.2):
                config["workflow"].setdefault("parameters", {}).setdefault(node, {})[name] = self.literal(kind)
            else:
                holes.append((end, kind))
        ports = [p for p in inner.pool if "." not in p.name.split(".", 1)[1] or self.chance(0.5)]
        taken = self.dice.sample(ports, min(len(ports), self.dice.randint(1, 3)))
        names = [f"q{i}" for i in range(len(taken))]
        followed = {c["from"].split(".")[0] for c in inner.connections if "cycle" not in c}
        ends = [p.name.split(".") for p in taken]
        if all(len(end) == 2 and end[0] not in followed for end in ends) and self.chance(0.4):
            # Every output without an inner consumer gets a unique name.
            names = ["_".join(end) for end in ends]
        else:
            config["output_mapping"] = {name: p.name for name, p in zip(names, taken)}
        mapping = {}
        for end, kind in holes:
            twin = [n for n, (_, k) in mapping.items() if k == kind]
            if twin and self.chance(0.2):
                mapping[twin[0]][0].append(end)
            else:
                mapping[f"p{len(mapping)}"] = [end], kind
        config["input_mapping"] = {n: ends if len(ends) > 1 else ends[0] for n, (ends, _) in mapping.items()}
        node, found = self.add("Workflow", config, [(name, p.type, p.rare) for name, p in zip(names, taken)])
        rare = [self.feed(node, name, kind, 0.9) for name, (_, kind) in mapping.items()]
        return [Port(p.name, p.type, p.rare or any(rare)) for p in found]

    def each(self):
        inner = type(self)(self.dice, self.depth + 1, self.policy, self.wants)
        kind = self.dice.choice(["int", "int", "row"])
        names = {"i": ("int", False)} if kind == "int" else {}
        text = self.source("int", names) if kind == "int" else "i.n + 1"
        if self.chance(0.3):
            text = f"60 // (({text}) % 4)"
        head, ports = inner.add("Expression", {"expression": text}, [("result", "int", False)])
        inner.offer(ports)
        inner.grow(self.dice.choice([0, 0, 1, 2, 3]))
        taken = inner.dice.choice(inner.pool)
        config = {"workflow": inner.document("item"), "item": f"{head}.i", "output": taken.name}
        if self.chance(0.5):
            config["on_error"] = "null"
        if self.chance(0.3):
            config["max_concurrency"] = self.dice.randint(1, 3)
        if inner.holes:
            config["input_mapping"] = {f"p{i}": end for i, (end, _) in enumerate(inner.holes)}
        node, found = self.add(
            "ForEach",
            config,
            [("results", "ints" if taken.name == f"{head}.result" and "on_error" not in config else "any", True)],
        )
        self.feed(node, "items", "ints" if kind == "int" else "rows")
        for i, (_, hole) in enumerate(inner.holes):
            self.feed(node, f"p{i}", hole, 0.9)
        return found
