#!/usr/bin/env python3
"""Measures the memory that each node of a document adds to `kailash run`.

    benches/memory/run.py target/release/kailash

The figure is the difference in peak resident memory between 11,000 and 1,000 nodes, divided by 10,000.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

SMALL, LARGE = 1_000, 11_000


def chain(node_type, key, source, output, count):
    """Nodes that each read the output of their predecessor."""
    nodes = {f"n{i}": {"type": node_type, "config": {key: source(i) if i else "1"}} for i in range(count)}
    return nodes, [{"from": f"n{i - 1}.{output}", "to": f"n{i}.before"} for i in range(1, count)]


def filters(count):
    """Filters that all read one list."""
    nodes = {"n0": {"type": "Expression", "config": {"expression": '[{"a": 1}]'}}}
    nodes |= {f"n{i}": {"type": "Filter", "config": {"field": "a", "operator": ">", "value": i}} for i in range(1, count)}
    return nodes, [{"from": "n0.result", "to": f"n{i}.data"} for i in range(1, count)]


CASES = {
    "Expression": lambda count: chain("Expression", "expression", lambda i: f"before + {i}", "result", count),
    "Template": lambda count: chain("Template", "template", lambda i: f"{i} {{{{ before|length }}}}", "text", count),
    "Filter": filters,
}


def peak_kb(program, folder, case, count):
    nodes, connections = case(count)
    document, report = folder / "workflow.json", folder / "peak"
    document.write_text(json.dumps({"format": "1.0", "name": "memory", "nodes": nodes, "connections": connections}))
    # GNU time is the parent, because a child of this process would inherit its peak.
    command = ["/usr/bin/time", "-f", "%M", "-o", report, program, "run", "--json", document]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return int(report.read_text())


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print("| node type | KB per node |\n|---|---|")
    with tempfile.TemporaryDirectory() as folder:
        for name, case in CASES.items():
            small, large = (peak_kb(sys.argv[1], Path(folder), case, count) for count in (SMALL, LARGE))
            print(f"| {name} | {(large - small) / (LARGE - SMALL):.2f} |")


if __name__ == "__main__":
    main()
