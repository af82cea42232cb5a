"""Generates nodes that process lists."""

import json

from maker import Port


class Lists:
    """Adds nodes that process a whole list."""

    def compared(self, kind):
        """Settings of a comparison for items of a type."""
        d = self.dice
        if kind == "ints":
            return {"operator": d.choice(["==", "!=", ">", "<", ">=", "<="]), "value": self.literal("int")}
        name = d.choice(["n", "n", "s", "t", "o", "o.k", "missing"])
        if name == "t":
            operator = d.choice(["==", "in", "not_in", "starts_with", "contains"])
            return {
                "field": name,
                "operator": operator,
                "value": self.literal("texts") if operator in ("in", "not_in") else "a",
            }
        if name in ("o", "o.k", "missing"):
            return {"field": name, "operator": d.choice(["is_null", "not_null"])}
        return {"field": name, "operator": d.choice(["==", "!=", ">", "<", ">=", "<="]), "value": self.literal("int")}

    def filter(self, data=None):
        kind = data.type if data else self.dice.choice(["ints", "rows"])
        config = self.compared(kind)
        if self.chance(0.25):
            condition = self.source("bool", {"item": ("int", False)} if kind == "ints" else {"n": ("int", False)})
            config = {"condition": condition} | (config if self.chance(0.3) else {})
        node, ports = self.add("Filter", config, [("filtered_data", kind, False)])
        if (
            "value" in config
            and not isinstance(config["value"], list)
            and self.chance(0.3)
            and (port := self.find("int"))
        ):
            self.connect(port, node, "value")
        return node, ports, "data"

    def map(self, data=None):
        kind, d = data.type if data else self.dice.choice(["ints", "rows"]), self.dice
        given = kind
        if self.chance(0.5):
            config = {"expression": self.source("int", {"item" if kind == "ints" else "n": ("int", False)})}
            if kind == "rows" and self.chance(0.6):
                config["new_field"] = d.choice(["n", "extra"])
            elif kind == "rows":
                given = "ints"
        elif kind == "ints":
            config = {"operation": "string"} if self.chance(0.5) else {"operation": "multiply", "value": 2}
            given = "texts" if config["operation"] == "string" else "nums"
        else:
            config = d.choice(
                [
                    {"field": "t", "operation": "upper"},
                    {"field": "t", "operation": "add", "value": "!"},
                    {"field": "s", "operation": "add", "value": "0"},
                    {"field": "s", "new_field": "extra", "operation": "multiply", "value": 1.5},
                    {"field": "o.k", "new_field": "extra", "operation": "add", "value": 1},
                    {"field": "n", "new_field": "s", "operation": "string"},
                    {"operation": "upper"},
                    {},
                ]
            )
        node, ports = self.add("Map", config, [("mapped_data", given, False)])
        return node, ports, "data"

    def sort(self):
        kind = self.dice.choice(["ints", "rows", "texts"])
        config = {"reverse": True} if self.chance(0.4) else {}
        if kind == "rows":
            config["field"] = self.dice.choice(["n", "t", "s", "missing"])
        node, ports = self.add("Sort", config, [("sorted_data", kind, False)])
        return node, ports, "data"

    def aggregate(self, data=None):
        metrics = {"how_many": {"op": "count"}}
        for op in self.dice.sample(["sum", "mean", "min", "max", "first", "last", "count"], 2):
            metrics[f"the_{op}"] = {"op": op, "field": self.dice.choice(["n", "s"])}
        config = {"metrics": metrics} | (
            {"group_by": [self.dice.choice(["t", "n", "missing"])]} if self.chance(0.6) else {}
        )
        node, ports = self.add(
            "Aggregate", config, [("result", "groups", False), ("result.0.how_many", "int", "group_by" in config)]
        )
        return node, ports, "data"

    def listed(self):
        """Adds a node that processes a whole list."""
        node, ports, name = self.dice.choice([self.filter, self.map, self.sort, self.aggregate])()
        kind = self.nodes[node]["type"]
        wanted = ports[0].type if kind in ("Filter", "Sort") else "rows"
        if kind == "Map":
            used = json.dumps(self.nodes[node]["config"])
            wanted = "ints" if ports[0].type in ("nums", "texts") or "item" in used else "rows"
            if ports[0].type == "ints" and "item" not in used:
                wanted = self.dice.choice(["ints", "rows"]) if " n" not in used and "n " not in used else "rows"
        rare = self.feed(node, name, wanted, 0.95)
        return [Port(p.name, p.type, rare or p.rare) for p in ports]
