"""Generates single-value nodes."""

import sagas
from maker import Port


class Steps:
    """Adds nodes that compute, branch, wait or store state."""

    def expression(self, kind=None):
        kind = kind or self.dice.choice(["int", "int", "num", "text", "ints", "rows", "map", "bool"])
        names, ways = self.variables()
        node, ports = self.add("Expression", {"expression": self.source(kind, names)}, [("result", kind, False)])
        rare = self.supply(node, names, ways)
        return [Port(p.name, p.type, rare) for p in ports]

    def failing(self):
        if self.chance(0.3) and (port := self.find("map")):
            node, ports = self.add("Expression", {"expression": "x"}, [("result", "int", True)])
            self.connect(Port(port.name + self.dice.choice([".nowhere", ".a.b", ".c.99"]), "int", True), node, "x")
            return ports
        names, ways = self.variables(2)
        text = self.dice.choice(["1 // 0", "nobody + 1", "'a' + 1", f"12 // ({self.source('int', names)} % 3)"])
        node, ports = self.add("Expression", {"expression": text}, [("result", "int", True)])
        self.supply(node, names, ways)
        return ports

    def template(self):
        names, ways = self.variables()
        parts = [f"{{{{ {self.source(self.dice.choice(['int', 'text', 'bool']), names)} }}}}" for _ in range(2)]
        if any(kind == "ints" and not null for kind, null in names.values()):
            name = next(n for n, (kind, null) in names.items() if kind == "ints" and not null)
            parts.append(f"{{% for i in {name} %}}<{{{{ i }}}}>{{% endfor %}}")
        node, ports = self.add("Template", {"template": " and ".join(parts)}, [("text", "text", False)])
        rare = self.supply(node, names, ways)
        return [Port(p.name, p.type, rare) for p in ports]

    def merge(self):
        kind = self.dice.choice(["ints", "int", "rows", "map", "any"])
        how = {"map": "merge_dict"}.get(kind) or self.dice.choice(["concat", "concat", "zip"])
        config = {} if how == "concat" and self.chance(0.6) else {"merge_type": how}
        if kind == "rows" and self.chance(0.4):
            config = {"merge_type": "merge_dict", "key": self.dice.choice(["t", "n"])}
        if self.chance(0.2):
            config["skip_none"] = False
        node, ports = self.add("Merge", config, [("merged_data", "any", False)])
        rare = [self.feed(node, f"data{i}", kind) for i in self.dice.sample(range(1, 6), self.dice.randint(1, 4))]
        return [Port(p.name, p.type, all(rare)) for p in ports]

    def switch(self):
        d, kind = self.dice, self.dice.choice(["int", "int", "map", "rows", "text"])
        give = [("true_output", kind, True), ("false_output", kind, True), ("condition_result", "bool", False)]
        if kind == "int" and self.chance(0.5):
            cases = d.sample(range(-2, 9), d.randint(1, 4))
            config = {"cases": cases} | (
                {"operator": ">=", "break_after_first_match": False} if self.chance(0.3) else {}
            )
            give = [("case_" + str(c).replace("-", "_"), kind, True) for c in cases] + [("default", kind, True)]
        elif kind == "int":
            config = {"operator": d.choice(["<", ">", "==", ">="]), "value": self.literal("int")}
            if self.chance(0.3):
                config = {"expression": self.source("bool", {"input_data": ("int", False)})}
        elif kind == "map":
            config = {"condition_field": "a", "operator": d.choice(["<", ">"]), "value": self.literal("int")}
        elif kind == "rows":
            config = {"condition_field": d.choice(["n", "s"]), "operator": ">", "value": self.literal("int")}
        else:
            config = {"operator": d.choice(["contains", "starts_with"]), "value": "a"}
        node, ports = self.add("Switch", config, give)
        rare = self.feed(node, "input_data", kind)
        return [Port(p.name, p.type, rare or p.rare) for p in ports]

    def choice(self):
        """Adds a switch, one or two nodes per branch, and a node that joins the branches."""
        taken = self.offer(self.switch())
        ends = []
        for port in taken[:2]:
            node, ports = self.add("Expression", {"expression": "[x, 1]"}, [("result", "any", True)])
            self.connect(port, node, "x")
            ends += self.offer(ports)
        if self.chance(0.5):
            node, ports = self.add("Merge", {}, [("merged_data", "any", False)])
            names = ["data1", "data2"]
        else:
            node, ports = self.add(
                "Expression",
                {"expression": self.dice.choice(["[x, y]", "x if x is not none else y"])},
                [("result", "any", False)],
            )
            names = ["x", "x" if self.chance(0.3) else "y"]
            if names[0] == names[1]:
                self.nodes[node]["config"]["expression"] = "x"
        for port, name in zip(ends, names):
            self.connect(port, node, name)
        return [Port(p.name, p.type, taken[0].rare and self.policy == "continue") for p in ports]

    def splitter(self):
        config = self.dice.choice(
            [
                {"chunk_size": 5, "chunk_overlap": 0, "separators": [" ", ""]},
                {"chunk_size": 4, "chunk_overlap": 1, "separators": [""]},
                {"chunk_size": 6, "chunk_overlap": 0},
                {"chunk_overlap": 0},
            ]
        )
        node, ports = self.add("TextSplitter", config, [("chunks", "any", False)])
        rare = self.feed(node, "text", "text")
        return [Port(p.name, p.type, rare) for p in ports]

    def batches(self):
        node, ports = self.add(
            "BatchProcessor",
            {"batch_size": self.dice.randint(1, 4)},
            [("batches", "any", False), ("batch_count", "int", False)],
        )
        rare = self.feed(node, "items", self.dice.choice(["ints", "rows"]))
        return [Port(p.name, p.type, rare) for p in ports]

    def delay(self):
        kind = self.dice.choice(["int", "ints", "map", "rows", "text", "any"])
        node, ports = self.add("Delay", {"seconds": self.dice.choice([0, 0, 0, 0.002, 0.01])}, [("data", kind, False)])
        rare = self.feed(node, "data", kind)
        return [Port(p.name, p.type, rare) for p in ports]

    def saga(self):
        return [Port(name, kind, True) for name, kind, _ in sagas.make(self)]

    def signal(self):
        """Adds a wait that ends on a signal or on a timeout."""
        name, kind = f"go{len(self.nodes)}", self.dice.choice(["int", "ints", "map", "text"])
        config, ports = {"signal_name": name}, [("signal_data", kind, True), ("timed_out", "int", True)]
        if self.wants.get("sent") and self.chance(0.7):
            self.signals[name] = self.literal(kind)
        else:
            config |= {"timeout_s": 0.002, "on_timeout": "branch" if self.chance(0.8) else "fail"}
        node, ports = self.add("SignalWait", config, ports)
        rare = self.feed(node, "data", "int")
        return [Port(p.name, p.type, rare or p.rare) for p in ports]

    def python(self):
        if self.chance(0.4):
            steps = self.dice.sample(["lambda x: x * 2", "lambda x: x + 1", "sorted(data)", "result = data[::-1]"], 2)
            last = self.dice.choice([[], ["sum(data)"]])
            node, ports = self.add(
                "DataTransformer", {"transformations": steps + last}, [("result", "int" if last else "ints", False)]
            )
            rare = self.feed(node, "data", "ints")
            return [Port(p.name, p.type, rare) for p in ports]
        code = "result = [x, len(str(x))]"
        options = {"retry": {"max_attempts": 40, "delay_ms": 0}}
        if self.chance(0.5):
            # Fails on the first attempt in each Python process, then succeeds.
            code = (
                "import builtins\nbuiltins.tried = getattr(builtins, 'tried', 0) + 1\nif builtins.tried < 3: raise ValueError('not yet')\n"
                + code
            )
        elif self.chance(0.4):
            code, options = "raise ValueError(x)", {"retry": {"max_attempts": 2, "delay_ms": 0}}
        node, ports = self.add("PythonCode", {"code": code}, [("result", "any", code.startswith("raise"))], **options)
        rare = self.connect(self.find("int") or self.offer(self.expression("int"))[0], node, "x")
        return [Port(p.name, p.type, rare or p.rare) for p in ports]

    def cache(self):
        key = f"k{len(self.nodes)}"
        first, ports = self.add(
            "Cache", {"operation": "set", "key": key}, [("value", "int", False), ("success", "bool", False)]
        )
        rare = self.feed(first, "value", "int")
        if self.chance(0.3):
            key = "nobody"
        node, more = self.add(
            "Cache",
            {},
            [("value", "any", False), ("hit", "bool", False), ("on_hit", "int", True), ("on_miss", "text", True)],
        )
        then, [key_port] = self.add("Expression", {"expression": f"'{key}' if x else ''"}, [("result", "text", rare)])
        self.connect(ports[1], then, "x")
        self.connect(key_port, node, "key")
        return [Port(p.name, p.type, rare or p.rare) for p in more]
