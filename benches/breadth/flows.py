"""Jobs that pass items through the nodes and links of a flow."""

from .bench import Bench, expect, job
from .documents import Json, document, node, reader, readings, writer


def through(
    bench: Bench, size: int, middle: Json, script: str, output: str = "middle", ordered: bool = True, **config: object
) -> None:
    """Sends readings from a file through one node to a file."""
    bench.lines(readings(size))
    bench.flow(document(read=reader(), middle=middle, write=writer(output, **config)))
    bench.python(script)
    bench.same(ordered)


@job(100_000, "items")
def flow_copy(bench: Bench, size: int) -> None:
    """A flow of only a reader and a writer."""
    bench.lines(readings(size))
    bench.flow(document(read=reader(), write=writer("read")))
    bench.python("for item in items(): emit(item)")
    bench.same()


@job(50_000, "items")
def flow_ten_steps(bench: Bench, size: int) -> None:
    """A flow of ten Map nodes that each add a field."""
    bench.lines(readings(size))
    steps = {
        f"s{k}": node("Map", f"s{k - 1}" if k else "read", expression=f"id + {k}", new_field=f"f{k}") for k in range(10)
    }
    bench.flow(document(read=reader(), **steps, write=writer("s9")))
    bench.python(
        "for item in items():\n"
        + "".join(f"    item['f{k}'] = item['id'] + {k}\n" for k in range(10))
        + "    emit(item)"
    )
    bench.same()


@job(100_000, "items")
def lookup(bench: Bench, size: int) -> None:
    """Lookup in a table of 100 rows."""
    halls = [{"machine": f"m{k}", "hall": f"h{k % 7}"} for k in range(100)]
    through(
        bench,
        size,
        node("Lookup", "read", table=halls, key="machine"),
        f"halls = {{row['machine']: row for row in {halls}}}\nfor item in items(): emit(item | halls[item['machine']])",
        "middle.found",
    )


@job(100_000, "items")
def template(bench: Bench, size: int) -> None:
    """A Template for each item, beside a formatted string."""
    through(
        bench,
        size,
        node("Template", "read", template="{{ item.machine|upper }} has {{ item.celsius }} at {{ item.at }}"),
        """for i in items(): emit(f"{i['machine'].upper()} has {i['celsius']} at {i['at']}")""",
    )


@job(50_000, "lines")
def regex(bench: Bench, size: int) -> None:
    """Lines of a log, taken apart with `regex_findall`."""
    bench.write(
        "in.log", "".join("{at} INFO {machine} celsius={celsius} id={id}\n".format(**r) for r in readings(size))
    )
    pattern = "^([^ ]+) ([A-Z]+) ([a-z0-9]+) celsius=([0-9.]+)"
    bench.flow(
        document(
            read=node("TextReader", file_path="in.log"),
            parse=node("Map", "read.lines", expression=f"(item|regex_findall('{pattern}'))[0]"),
            write=writer("parse"),
        )
    )
    bench.python(f"import re\nfor line in open('in.log'): emit(re.findall('{pattern}', line)[0])")
    bench.same()


@job(50_000, "items")
def tidy_fields(bench: Bench, size: int) -> None:
    """A Map that rounds a number, and cuts and changes texts."""
    fields = """{'name': machine.upper(), 'day': at[:10], 'hour': at.split('T')[1].split(':')[0]|int,
        'f': (celsius * 1.8 + 32)|round(2)}"""
    through(
        bench,
        size,
        node("Map", "read", expression=fields),
        """for i in items(): emit({'name': i['machine'].upper(), 'day': i['at'][:10],
        'hour': int(i['at'].split('T')[1].split(':')[0]), 'f': round(i['celsius'] * 1.8 + 32, 2)})""",
    )


@job(50_000, "items")
def local_times(bench: Bench, size: int) -> None:
    """A Map that formats a time in another zone."""
    through(
        bench,
        size,
        node("Map", "read", expression="at|astimezone('Europe/Vienna')|strftime('%d.%m.%Y %H:%M')"),
        """
        from datetime import datetime
        from zoneinfo import ZoneInfo
        for i in items():
            at = datetime.fromisoformat(i['at'][:-1] + '+00:00')
            emit(at.astimezone(ZoneInfo('Europe/Vienna')).strftime('%d.%m.%Y %H:%M'))""",
    )


@job(200, "instances")
def subflows(bench: Bench, size: int) -> None:
    """The example of guides/subflows.md, with 50 readings for each instance, beside a dictionary of limits."""
    bench.lines(readings(50 * size, size))
    part = document(
        own=node("Filter", condition="machine == vars.name"),
        hot=node("Alarm", "own", time="at", when="celsius > vars.limit"),
    )
    part |= {
        "vars": {"name": None, "limit": 80},
        "inputs": {"readings": {"to": "own.data"}},
        "outputs": {"alarms": {"from": "hot.raised"}},
    }
    rows = [{"name": f"m{k}", "limit": 80 + k % 10} for k in range(size)]
    bench.flow(
        document(
            read=reader(), all=node("Subflow", "read", document=part, each=rows), write=writer("all", columns=["id"])
        )
    )
    bench.python(f"""
        limits, raised = {{row['name']: row['limit'] for row in {rows}}}, set()
        for i in items():
            if i['celsius'] <= limits[i['machine']]: raised.discard(i['machine'])
            elif i['machine'] not in raised: raised.add(i['machine']); emit({{'id': i['id']}})""")
    bench.same(ordered=False)


FAILING = document(
    read=reader(), share=node("Expression", "read", expression="100 // (item.id % 2)"), write=writer("share")
)
LETTERS = """import os
letters = open('letters.jsonl', 'w')
for item in items():
    try: emit(100 // (item['id'] % 2))
    except ArithmeticError as error:
        letters.write(json.dumps({'item': item, 'error': str(error)}) + '\\n')
        letters.flush(); os.fdatasync(letters)"""


@job(4_000, "letters")
def dead_letters(bench: Bench, size: int) -> None:
    """A flow in which every second item fails, beside a script that syncs each letter."""
    bench.lines(readings(2 * size))
    bench.flow(FAILING)
    bench.python(LETTERS)
    bench.same()


@job(4_000, "letters")
def dead_letter_list(bench: Bench, size: int) -> None:
    """`kailash dlq list`."""
    bench.lines(readings(2 * size))
    bench.flow(FAILING, timed=False)
    bench.python(LETTERS, timed=False)
    expect(
        bench.kailash("dlq", "list", "--flow", "job").count("unable to calculate") == size, "another number of letters"
    )
    bench.python("for letter in items('letters.jsonl'): print(letter['item']['id'], letter['error'])")


@job(100_000, "items")
def switch(bench: Bench, size: int) -> None:
    """A Switch with three cases, of which one is written."""
    route = node("Switch", "read", condition_field="machine", cases=["m1", "m2", "m3"])
    through(bench, size, route, "for i in items():\n    if i['machine'] == 'm2': emit(i)", "middle.case_m2")


@job(100_000, "items")
def distinct(bench: Bench, size: int) -> None:
    """A node that drops each item whose key it has seen."""
    first = node("Map", "read", expression="id") | {"flow": {"distinct": "machine"}}
    through(
        bench,
        size,
        first,
        """
        seen = set()
        for i in items():
            if i['machine'] not in seen: seen.add(i['machine']); emit(i['id'])""",
    )


@job(100_000, "items")
def batch_and_split(bench: Bench, size: int) -> None:
    """Batch with 100 items each, and Split."""
    bench.lines(readings(size))
    bench.flow(
        document(
            read=reader(),
            batch=node("Batch", "read", size=100),
            split=node("Split", "batch.batches.items"),
            write=writer("split"),
        )
    )
    bench.python("""
        import itertools
        source = items()
        while batch := list(itertools.islice(source, 100)):
            for item in batch: emit(item)""")
    bench.same()


@job(100_000, "items")
def replicas(bench: Bench, size: int) -> None:
    """A Map with four replicas."""
    add = node("Map", "read", expression="celsius + 273", new_field="kelvin") | {"flow": {"replicas": 4}}
    through(bench, size, add, "for i in items(): emit(i | {'kelvin': i['celsius'] + 273})", ordered=False)


@job(50_000, "items")
def isolated(bench: Bench, size: int) -> None:
    """A flow of three nodes, each in a process of its own."""
    bench.lines(readings(size))
    bench.flow(
        document(read=reader(), hot=node("Filter", "read", condition="celsius > 50"), write=writer("hot")),
        "--isolate",
        "process",
    )
    bench.python("for item in items():\n    if item['celsius'] > 50: emit(item)")
    bench.same()
