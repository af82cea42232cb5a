"""Generates file nodes and streams between them."""

import json

from maker import Port


class Files:
    """Adds nodes that read and write."""

    def stream(self):
        """Adds a stream from file to file, with nodes in between."""
        lines = self.chance(0.7)
        path = f"in{len(self.nodes)}"
        rows = [
            {k: v for k, v in self.row().items() if lines or k != "o"}
            for _ in range(self.dice.choice([0, 1, 3, 6, 20] * 4 + [3000]))
        ]
        flows = {"stream": True} if self.chance(0.75) else {}
        if lines:
            self.files[path] = "".join(json.dumps(row) + "\n" for row in rows)
            node, [port] = self.add("JSONLinesReader", {"file_path": path}, [("data", "rows", False)])
        else:
            self.files[path] = "n,t,s\n" + "".join(f"{row['n']},{row['t']},{row['s']}\n" for row in rows)
            node, [port] = self.add("CSVReader", {"file_path": path}, [("data", "rows", False)])
        self.plain(node)
        read = port
        for _ in range(self.dice.choice([0, 1, 1, 2, 3])):
            if port.type != "rows":
                break
            kind = self.dice.choice(["filter", "map", "expression", "switch"])
            if kind in ("filter", "map"):
                node, [following], name = getattr(self, kind)(port)
                config = self.nodes[node]["config"]
                if not lines and ("expression" in config or "condition" in config):
                    # Cells of a CSV file are text.
                    config.clear()
                    config.update(
                        {"field": "n", "operator": ">", "value": 3}
                        if kind == "filter"
                        else {"field": "t", "operation": "upper"}
                    )
                    following = Port(following.name, "rows", False)
            elif kind == "expression":
                node, [following] = self.add(
                    "Expression",
                    {"expression": "{'n': item.n, 't': item.t ~ '.', 's': item.s}"},
                    [("result", "rows", False)],
                )
                name = "item"
                if not flows:
                    self.nodes[node]["config"]["expression"] = "item"
            else:
                node, [following, other] = self.add(
                    "Switch",
                    {"condition_field": "n", "operator": ">", "value": self.literal("int")},
                    [("true_output", "rows", not flows), ("false_output", "rows", True)],
                )
                name = "input_data"
                if not flows and self.chance(0.5):
                    # In a run a switch streams from its first output only.
                    self.written(other, lines, flows)
            self.plain(node)
            self.connect(port, node, name, **flows)
            port = following
        if self.chance(0.25):
            self.written(read, lines, flows)
        if port.type == "rows" and self.chance(0.25):
            node, ports, name = self.aggregate(port)
            self.plain(node)
            self.connect(port, node, name, **flows)
            return ports[:1]
        return self.written(port, lines, flows)

    def plain(self, node):
        """Nodes with stream connections have no retries of their own."""
        for option in ("retry", "timeout_ms"):
            self.nodes[node].pop(option, None)

    def written(self, port, lines, flows):
        """Writes the values of a port to a file and reads them back."""
        path = f"out{len(self.nodes)}"
        csv = not lines and port.type == "rows"
        kind = "CSV" if csv else "JSONLines"
        node, [path_port, count] = self.add(
            kind + "Writer", {"file_path": path}, [("file_path", "text", False), ("rows_written", "int", False)]
        )
        self.plain(node)
        self.connect(port, node, "data", **flows)
        self.offer([count])
        node, ports = self.add(kind + "Reader", {}, [("data", "csv" if csv else port.type, port.rare)])
        self.connect(path_port, node, "file_path")
        return ports

    def stored(self):
        """Any value, written to a file and read again."""
        path = f"file{len(self.nodes)}"
        text = self.chance(0.4)
        kind, given, name = (
            ("Text", "text", "text")
            if text
            else ("JSON", self.dice.choice(["map", "ints", "rows", "int", "any"]), "data")
        )
        node, [path_port] = self.add(kind + "Writer", {"file_path": path}, [("file_path", "text", False)])
        rare = self.feed(node, name, given)
        node, ports = self.add(kind + "Reader", {}, [(name, given, rare)])
        self.connect(path_port, node, "file_path")
        return ports
