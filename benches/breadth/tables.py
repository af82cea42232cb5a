"""Jobs that work on whole tables in a run."""

from .bench import Bench, expect, job
from .documents import document, node, reader, readings, writer

TYPED = """import csv
def rows(): return ({**r, 'id': int(r['id']), 'celsius': float(r['celsius'])} for r in csv.DictReader(open('in.csv')))
"""
TABLE = node("CSVReader", file_path="in.csv", infer_types=True)


@job(100_000, "rows")
def sort(bench: Bench, size: int) -> None:
    """CSVReader, Sort by a number, CSVWriter."""
    bench.table(readings(size))
    bench.run(
        document(
            read=node("CSVReader", file_path="in.csv"),
            sort=node("Sort", "read", field="celsius"),
            write=node("CSVWriter", "sort", file_path="out.csv"),
        ),
        "write.rows_written",
    )
    bench.python("""
        import csv
        rows = sorted(csv.DictReader(open('in.csv')), key=lambda row: float(row['celsius']))
        with open('expected.csv', 'w', newline='') as file:
            table = csv.DictWriter(file, list(rows[0])); table.writeheader(); table.writerows(rows)""")
    expect(bench.text("out.csv").split() == bench.text("expected.csv").split(), "another order")


@job(100_000, "rows")
def join(bench: Bench, size: int) -> None:
    """Join with a table of a tenth of the rows."""
    bench.table(readings(size, size // 10))
    bench.table(({"machine": f"m{k}", "hall": f"h{k % 7}"} for k in range(size // 10)), "halls.csv")
    bench.run(
        document(
            read=TABLE,
            halls=node("CSVReader", file_path="halls.csv"),
            join=node("Join", {"left": "read", "right": "halls"}, on="machine"),
            write=writer("join.joined_data"),
        ),
        "write.rows_written",
    )
    bench.python(
        TYPED
        + """
halls = {r['machine']: r for r in csv.DictReader(open('halls.csv'))}
for r in rows(): emit(r | halls[r['machine']])"""
    )
    bench.same()


@job(50_000, "rows")
def merge(bench: Bench, size: int) -> None:
    """Merge of two lists of maps by a key."""
    bench.lines(readings(size))
    bench.lines(({"id": k, "checked": k % 2 == 0} for k in reversed(range(size))), "more.jsonl")
    bench.run(
        document(
            read=reader(),
            more=node("JSONLinesReader", file_path="more.jsonl"),
            merge=node("Merge", {"data1": "read", "data2": "more"}, merge_type="merge_dict", key="id"),
            write=writer("merge"),
        ),
        "write.rows_written",
    )
    bench.python("""
        rows = {row['id']: row for row in items()}
        for row in items('more.jsonl'): rows[row['id']].update(row)
        for row in rows.values(): emit(row)""")
    bench.same()


@job(100_000, "rows")
def dedupe(bench: Bench, size: int) -> None:
    """An expression with `unique` over a table."""
    bench.table(readings(size, size // 2))
    bench.run(
        document(
            read=TABLE,
            first=node("Expression", {"rows": "read"}, expression="rows|unique(attribute='machine')|list"),
            write=writer("first"),
        ),
        "write.rows_written",
    )
    bench.python(
        TYPED + "seen = set()\nfor r in rows():\n    if r['machine'] not in seen: seen.add(r['machine']); emit(r)"
    )
    bench.same()


@job(30_000, "rows")
def report(bench: Bench, size: int) -> None:
    """A Template with a loop over a table, beside formatted strings."""
    bench.table(readings(size))
    row = "<tr><td>{{ r.machine|upper }}</td><td>{{ '%.2f'|format(r.celsius) }}</td></tr>\n"
    template = "{% for r in rows %}" + row + "{% endfor %}"
    bench.run(
        document(
            read=TABLE,
            page=node("Template", {"rows": "read"}, template=template),
            write=node("TextWriter", "page", file_path="out.html"),
        ),
        "write.bytes_written",
    )
    bench.python(
        TYPED
        + """for r in rows(): out.write(f"<tr><td>{r['machine'].upper()}</td><td>{r['celsius']:.2f}</td></tr>\\n")"""
    )
    expect(bench.text("out.html").split() == bench.text("expected.jsonl").split(), "another text")


@job(100_000, "rows")
def group(bench: Bench, size: int) -> None:
    """Aggregate with a mean for each of 100 groups."""
    bench.table(readings(size))
    means = node("Aggregate", "read", group_by=["machine"], metrics={"mean": {"op": "mean", "field": "celsius"}})
    bench.run(document(read=TABLE, means=means, write=writer("means")), "write.rows_written")
    bench.python(
        TYPED
        + """
groups = {}
for r in rows(): groups.setdefault(r['machine'], []).append(r['celsius'])
for machine, values in groups.items(): emit({'machine': machine, 'mean': sum(values) / len(values)})"""
    )
    bench.same()
