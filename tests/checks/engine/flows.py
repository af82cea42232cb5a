"""Generates flows that stream from files to files and also work as a run."""

import json


def case(maker):
    """A case whose document is a flow. `flow` lists the quality of service of each link, in order."""
    dice, ends = maker.dice, []
    rows = [maker.row() for _ in range(dice.choice([0, 1, 7, 300]))]
    node, ports = maker.add("JSONLinesReader", {"file_path": "in"}, [("data", "rows", False)])
    open_ports = [(ports[0], node)]
    for _ in range(dice.randint(0, 5)):
        port, _ = open_ports.pop(dice.randrange(len(open_ports)))
        kind = dice.choice(["filter", "map", "expression", "switch", "twice"])
        if kind == "twice":
            open_ports += [(port, None), (port, None)]
            continue
        if kind == "switch":
            config = {"condition_field": "n", "operator": ">", "value": maker.literal("int")}
            outputs = [("true_output", "rows", False), ("false_output", "rows", False)]
            node, ports = maker.add("Switch", config, outputs)
            name = "input_data"
        elif kind == "expression":
            config = {"expression": "{'n': item.n, 't': item.t ~ '.', 's': item.s}"}
            node, ports = maker.add("Expression", config, [("result", "rows", False)])
            name = "item"
        elif kind == "filter":
            config = {"field": "n", "operator": dice.choice(["<", ">=", "!="]), "value": maker.literal("int")}
            node, ports = maker.add("Filter", config, [("filtered_data", "rows", False)])
            name = "data"
        else:
            config = {"field": "t", "operation": "add", "value": "!"}
            node, ports = maker.add("Map", config, [("mapped_data", "rows", False)])
            name = "data"
        maker.connect(port, node, name, stream=True)
        open_ports += [(port, node) for port in ports]
    for port, _ in open_ports:
        if maker.chance(0.7):
            config = {"file_path": f"out{len(maker.nodes)}"}
            node, _ = maker.add("JSONLinesWriter", config, [("rows_written", "int", False)])
        else:
            node, _ = maker.add("Aggregate", {"metrics": {"count": {"op": "count"}}}, [("result", "any", False)])
        maker.connect(port, node, "data", stream=True)
        ends.append(node)
    for node in maker.nodes:
        maker.plain(node)
    durable = [maker.chance(0.3) and c["to"].split(".")[0] not in ends for c in maker.connections]
    lines = "".join(json.dumps(row) + "\n" for row in rows)
    return {"document": maker.document("a flow"), "files": {"in": lines}, "params": {}, "flow": durable}


def document(case):
    """The document as a flow, some of its links durable."""
    links = zip(case["document"]["connections"], case["flow"])
    connections = [{**link, "stream": "durable" if durable else True} for link, durable in links]
    return {**case["document"], "connections": connections}


def report(printed, case):
    """Converts the output of `kailash flow run --json` to a run report."""
    results = {node: printed["results"].get(node, {}) for node in case["document"]["nodes"]}
    status = "completed" if printed["status"] == "ended" else json.dumps(printed)
    return {"status": status, "results": results, "errors": [], "skipped": []}
