"""Jobs with loops, journals and Python code."""

import json

from .bench import Bench, expect, job
from .documents import JOURNAL, document, node, reader, readings, writer

FAHRENHEIT = {"format": "1.0", "nodes": {"f": node("Expression", expression="row.celsius * 9 / 5 + 32")}}
EACH = document(
    read=reader(),
    each=node("ForEach", "read", item="f.row", output="f.result", workflow=FAHRENHEIT),
    write=writer("each"),
)


@job(100_000, "items")
def foreach(bench: Bench, size: int) -> None:
    """ForEach with one expression."""
    bench.lines(readings(size))
    bench.run(EACH, "write.rows_written")
    bench.python("for row in items(): emit(row['celsius'] * 9 / 5 + 32)")
    bench.same()


@job(50_000, "items")
def computed_inputs(bench: Bench, size: int) -> None:
    """A run whose Template has `into`, and so is called for each row."""
    bench.lines(readings(size))
    bench.run(
        document(
            read=reader(),
            say=node("Template", "read", "text", template="{{ item.machine }} has {{ item.celsius }}"),
            write=writer("say"),
        ),
        "write.rows_written",
    )
    bench.python("""for row in items(): emit(row | {'text': f"{row['machine']} has {row['celsius']}"})""")
    bench.same()


@job(50_000, "items")
def nested_workflow(bench: Bench, size: int) -> None:
    """A flow that calls a Workflow for each item."""
    bench.lines(readings(size))
    inner = node(
        "Workflow",
        {"row": "read"},
        input_mapping={"row": "f.row"},
        output_mapping={"f": "f.result"},
        workflow=FAHRENHEIT,
    )
    bench.flow(document(read=reader(), inner=inner, write=writer("inner.f")))
    bench.python("for row in items(): emit(row['celsius'] * 9 / 5 + 32)")
    bench.same()


@job(100_000, "rounds")
def cycle(bench: Bench, size: int) -> None:
    """A cycle of one expression in a run."""
    loop = {
        "format": "1.0",
        "nodes": {"step": node("Expression", expression="{'x': x + 1}")},
        "parameters": {"step": {"x": 0}},
        "connections": [
            {"from": "step.result.x", "to": "step.x", "cycle": {"max_iterations": size + 1, "until": f"x >= {size}"}}
        ],
    }
    script = f"def step(x): return {{'x': x + 1}}\nr = step(0)\nwhile r['x'] < {size}: r = step(r['x'])\nprint(r['x'])"
    expect(bench.run(loop, "step.result.x") == json.loads(bench.python(script)), "another count")


@job(5_000, "nodes")
def durable_chain(bench: Bench, size: int) -> None:
    """A chain of expressions with a journal, beside a commit for each."""
    nodes = {f"n{k}": node("Expression", {"x": f"n{k - 1}"}, expression="x + 1") for k in range(1, size)}
    ours = bench.run(
        document(n0=node("Expression", expression="1"), **nodes), f"n{size - 1}.result", "--journal", "journal"
    )
    expect(
        ours == json.loads(bench.python(JOURNAL + f"x = 0\nfor _ in range({size}): x = step(x + 1)\nprint(x)")),
        "another sum",
    )


@job(10_000, "items")
def durable_foreach(bench: Bench, size: int) -> None:
    """ForEach with a journal, beside a commit for each item."""
    bench.lines(readings(size))
    bench.run(EACH, "write.rows_written", "--journal", "journal")
    bench.python(JOURNAL + "for row in step(list(items())): emit(step(row['celsius'] * 9 / 5 + 32))")
    bench.same()


@job(50_000, "rows")
def durable_table(bench: Bench, size: int) -> None:
    """A table through three steps with a journal, beside a commit for each."""
    bench.lines(readings(size))
    bench.run(
        document(
            read=reader(),
            add=node("Map", "read", expression="celsius + 273", new_field="kelvin"),
            sort=node("Sort", "add", field="celsius"),
            write=writer("sort"),
        ),
        "write.rows_written",
        "--journal",
        "journal",
    )
    bench.python(
        JOURNAL + "rows = step([r | {'kelvin': r['celsius'] + 273} for r in step(list(items()))])\n"
        "for row in step(sorted(rows, key=lambda r: r['celsius'])): emit(row)"
    )
    bench.same()


@job(20_000, "items")
def python_each(bench: Bench, size: int) -> None:
    """A flow with PythonCode for each item."""
    bench.lines(readings(size))
    bench.flow(
        document(
            read=reader(),
            code=node("PythonCode", {"row": "read"}, code="result = row['celsius'] * 2"),
            write=writer("code"),
        )
    )
    bench.python("for row in items(): emit(row['celsius'] * 2)")
    bench.same()


@job(100_000, "rows")
def python_table(bench: Bench, size: int) -> None:
    """A run that gives a whole table to PythonCode."""
    bench.lines(readings(size))
    bench.run(
        document(
            read=reader(),
            code=node("PythonCode", {"rows": "read"}, code="result = [r for r in rows if r['celsius'] > 50]"),
            write=writer("code"),
        ),
        "write.rows_written",
    )
    bench.python("for row in [r for r in items() if r['celsius'] > 50]: emit(row)")
    bench.same()


@job(100_000, "items")
def python_node(bench: Bench, size: int) -> None:
    """A flow with a function in a Python node."""
    bench.lines(readings(size))
    code = node("Python", "read", path=bench.write("double.py", "def double(item): return item['celsius'] * 2"))
    bench.flow(document(read=reader(), code=code, write=writer("code")))
    bench.python("for row in items(): emit(row['celsius'] * 2)")
    bench.same()
