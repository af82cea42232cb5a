"""The parts of random documents: values, expressions, nodes and their connections.

Every output has a type (int, num, text, ints, rows, map ...), so that most nodes receive valid inputs. An output is `rare` if a
branch or a failure can make it absent.
"""

from collections import namedtuple

Port = namedtuple("Port", "name type rare")
WORDS = ["oak", "Elm", "fir", "ash tree", "yew", "7", "12", "", "über", "a,b", 'say "x"', "plum. pear", "two\nlines"]
# Values that pass through unchanged.
ODD = [
    None, 2**64 - 1, -(2**63), -0.0, 1e300, 5e-324, 0.1, 1.0, "𝄞\u0301", "a\u0000b", "\u2028'\\\"", "long " * 60000, {"": 1, "a.b": [{}]},
    [[[[[[[[[[[[]]]]]]]]]]]], {"n": None, "m": {"n": [None, [], "", False]}}, list(range(3000)),
]  # fmt: skip
SIMPLE = ["oak", "elm", "fir", "ash", "yew", "pine"]


class Base:
    """A document under construction."""

    def __init__(self, dice, depth=0, policy=None, wants=None):
        self.dice, self.depth, self.policy, self.wants = dice, depth, policy, wants or {}
        self.nodes, self.connections, self.pool, self.params, self.files = {}, [], [], {}, {}
        self.holes = []
        self.signals = {}
        self.inside = None  # In a cycle: the ports that its nodes may use first.

    def chance(self, share):
        return self.dice.random() < share

    def literal(self, kind):
        d = self.dice
        if kind == "int":
            return d.randint(-9, 30)
        if kind == "num":
            return d.choice([d.randint(-9, 30), d.randint(-40, 40) / 4])
        if kind == "bool":
            return self.chance(0.5)
        if kind == "text":
            return d.choice(WORDS)
        if kind == "ints":
            return [d.randint(-9, 30) for _ in range(d.choice([0, 1, 2, 3, 5, 8]))]
        if kind == "texts":
            return [d.choice(SIMPLE) for _ in range(d.choice([0, 1, 2, 4]))]
        if kind == "map":
            return {"a": self.literal("int"), "b": self.literal("text"), "c": self.literal("ints")}
        if kind == "rows":
            return [self.row() for _ in range(d.choice([0, 1, 2, 3, 4, 7]))]
        if self.chance(0.3):
            return d.choice(ODD)
        return self.literal(d.choice(["int", "num", "text", "ints", "map", "bool", "rows"]))

    def row(self):
        row = {"n": self.literal("int"), "t": self.dice.choice(SIMPLE), "s": str(self.literal("int"))}
        if self.chance(0.5):
            row["o"] = self.dice.choice([None, 1, 2.5, {"k": self.literal("int")}])
        return row

    def source(self, kind, names):
        """An expression of type `kind` over variables: name -> (type, may be null)."""
        d = self.dice

        def one(wanted, deep=0):
            known = [(n, t, null) for n, (t, null) in names.items() if t == wanted]
            if known and self.chance(0.75):
                name, _, null = d.choice(known)
                if null and self.chance(0.9):
                    return f"({name} if {name} is defined and {name} is not none else {quoted(self.literal(wanted))})"
                return name
            if deep > 2 or self.chance(0.25):
                return quoted(self.literal(wanted))
            return made(wanted, deep + 1)

        def made(wanted, deep=0):
            o = lambda t: one(t, deep)
            if wanted == "int":
                return d.choice(
                    [
                        lambda: f"({o('int')} + {o('int')}) % 97",
                        lambda: f"({o('int')} * {o('int')}) % 89",
                        lambda: f"{o('int')} - ({o('int')} // 3)",
                        lambda: f"{o('ints')}|length",
                        lambda: f"({o('ints')}|sum) % 101",
                        lambda: f"{o('ints')}|first|default({d.randint(0, 9)})",
                        lambda: f"{o('text')}|length",
                        lambda: f"({o('int')} if {o('bool')} else {o('int')})",
                        lambda: f"{o('rows')}|length",
                        lambda: f"{o('map')}.a",
                        lambda: f"({o('int')})|abs",
                    ]
                )()
            if wanted == "num":
                return d.choice(
                    [lambda: f"({o('int')} % 50) / 4", lambda: f"({o('int')} % 50) * 0.5", lambda: o("int")]
                )()
            if wanted == "bool":
                return d.choice(
                    [
                        lambda: f"({o('int')} {d.choice(['<', '>', '<=', '>=', '==', '!='])} {o('int')})",
                        lambda: f"({o('bool')} {d.choice(['and', 'or'])} {o('bool')})",
                        lambda: f"(not {o('bool')})",
                        lambda: f"({o('int')} in {o('ints')})",
                        lambda: f"({o('int')} is odd)",
                        lambda: f"({o('text')} == {o('text')})",
                    ]
                )()
            if wanted == "text":
                return d.choice(
                    [
                        lambda: f"({o('text')} ~ {o(d.choice(['int', 'text', 'bool']))})[:40]",
                        lambda: f"{o('text')}|upper",
                        lambda: f"({o('ints')}|join('-'))[:40]",
                        lambda: f"{o('int')}|string",
                        lambda: f"{o('text')}|replace('a', 'oo')",
                        lambda: f"{o('map')}['b']",
                    ]
                )()
            if wanted == "ints":
                return d.choice(
                    [
                        lambda: f"({o('ints')} + {o('ints')})[:9]",
                        lambda: f"[{o('int')}, {o('int')}]",
                        lambda: f"range(({o('int')})|abs % 7)|list",
                        lambda: f"{o('ints')}|sort",
                        lambda: f"{o('ints')}|reverse|list",
                        lambda: f"{o('ints')}|unique|list",
                        lambda: f"({o('ints')})[1:]",
                    ]
                )()
            if wanted == "map":
                return f"{{'a': {o('int')}, 'b': {o('text')}, 'c': {o('ints')}}}"
            if wanted == "rows":
                if self.chance(0.3):
                    return f"({o('rows')} + {o('rows')})[:9]"
                return f"[{{'n': {o('int')}, 't': 'oak', 's': '3'}}, {{'n': {o('int')}, 't': 'elm', 's': '10'}}]"
            return quoted(self.literal(wanted))

        used = made(kind)
        return used if self.chance(0.9) or not names else f"{{'a': {used}, 'all': [{', '.join(names)}]}}.a"

    def add(self, kind, config, give, rare=False, **options):
        """Adds a node; `give` lists its outputs as (port, type, whether it may be absent)."""
        node = f"u{len(self.nodes) + 1}"
        self.nodes[node] = {"type": kind, "config": config, **options}
        self.options(node)
        return node, [Port(f"{node}.{port}", t, rare or r) for port, t, r in give]

    def options(self, node):
        described = self.nodes[node]
        if described["type"] in ("Workflow", "ForEach", "SagaCoordinator") or not self.chance(0.06) or "retry" in described:
            return
        described["retry"] = {"max_attempts": self.dice.randint(1, 3), "delay_ms": self.dice.choice([0, 1, 3])}
        if self.chance(0.3):
            described["retry"] |= {
                "backoff": self.dice.choice(["fixed", "exponential"]),
                "jitter": self.dice.choice(["none", "full"]),
            }
        if self.chance(0.3):
            described["timeout_ms"] = 20000

    def offer(self, ports):
        self.pool += ports
        return ports

    def connect(self, port, node, name, **marks):
        self.connections.append({"from": port.name, "to": f"{node}.{name}", **marks})
        return port.rare

    def find(self, kind):
        """A port of a type, also by a dot path."""
        pool = self.inside if self.inside and self.chance(0.7) else self.pool
        found = [p for p in pool if p.type == kind or kind == "any" or kind == "num" and p.type == "int"]
        parts = {"int": ("map", "a"), "text": ("map", "b"), "ints": ("map", "c")}
        if kind in parts:
            whole, key = parts[kind]
            found += [Port(f"{p.name}.{key}", kind, p.rare) for p in pool if p.type == whole]
        # Prefer newer ports, which produces deep graphs.
        return found[-1 - min(int(self.dice.expovariate(0.25)), len(found) - 1)] if found else None

    def feed(self, node, name, kind, share=0.85):
        """Supplies an input from a random kind of source; returns whether the value may be absent."""
        port = self.find(kind)
        if port and self.chance(share):
            rare = self.connect(port, node, name)
            if self.chance(0.04) and (other := self.find(kind)):
                self.connect(other, node, name)
            return rare
        value = self.literal(kind)
        if self.depth and self.chance(0.5):
            self.holes.append((f"{node}.{name}", kind))
            return True
        if not self.depth and self.chance(0.25):
            self.params[f"{node}.{name}"] = value
            if self.chance(0.7):
                return False
            value = self.literal(kind)
        self.nodes[node]["config"][name] = value
        return False

    def variables(self, most=3):
        """Variables for a node with free input names: name -> (type, may be null), and how to supply them."""
        names, ways = {}, []
        for name in self.dice.sample(["x", "y", "z", "w"], self.dice.randint(0 if self.chance(0.3) else 1, most)):
            kind = self.dice.choice(["int", "int", "text", "ints", "rows", "map", "num"])
            port = self.find(kind)
            if port and self.chance(0.9):
                names[name] = kind, port.rare
                ways.append((name, port))
            elif self.depth and self.chance(0.8):
                names[name] = kind, True
                ways.append((name, None))
            elif not self.depth and self.chance(0.3):
                names[name] = kind, False
                ways.append((name, self.literal(kind)))
        return names, ways

    def supply(self, node, names, ways):
        """Supplies a node's variables; returns whether the node may be skipped."""
        for name, way in ways:
            if way is None:
                self.holes.append((f"{node}.{name}", names[name][0]))
            elif isinstance(way, Port):
                self.connect(way, node, name)
            else:
                self.params[f"{node}.{name}"] = way
        wired = [way.rare for _, way in ways if isinstance(way, Port)]
        return bool(wired) and all(wired)


def quoted(value):
    if value is None or isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str):
        return "'" + value.replace("\\", "\\\\").replace("'", "\\'").replace("\n", "\\n") + "'"
    if isinstance(value, list):
        return "[" + ", ".join(map(quoted, value)) + "]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"'{k}': {quoted(v)}" for k, v in value.items()) + "}"
    return f"({value})" if value < 0 else str(value)
