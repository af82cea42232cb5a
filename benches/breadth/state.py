"""Jobs whose nodes keep a state for each key."""

import math

from .bench import Bench, expect, job
from .documents import document, node, reader, readings, writer
from .flows import through


@job(100_000, "items")
def state_machine(bench: Bench, size: int) -> None:
    """A StateMachine with three rows and 100 keys."""
    rows = [
        {"from": "cold", "to": "warm", "when": "celsius > 60"},
        {"from": "warm", "to": "hot", "when": "celsius > 90"},
        {"from": "*", "to": "cold", "when": "celsius < 10"},
    ]
    through(
        bench,
        size,
        node("StateMachine", "read", key="machine", time="at", transitions=rows),
        """
        states = {}
        for i in items():
            old, c = states.get(i['machine'], 'cold'), i['celsius']
            if old == 'cold' and c > 60: new = 'warm'
            elif old == 'warm' and c > 90: new = 'hot'
            else: new = 'cold' if c < 10 else old
            if new != old: states[i['machine']] = new; emit({'id': i['id'], 'state': new})""",
        columns=["id", "state"],
    )


@job(100_000, "items")
def alarm(bench: Bench, size: int) -> None:
    """An Alarm with a hysteresis and 100 keys."""
    through(
        bench,
        size,
        node("Alarm", "read", key="machine", time="at", when="celsius > 95", until="celsius < 50"),
        """
        raised = set()
        for i in items():
            if i['celsius'] > 95 and i['machine'] not in raised: raised.add(i['machine']); emit({'id': i['id']})
            elif i['celsius'] < 50: raised.discard(i['machine'])""",
        "middle.raised",
        ordered=False,
        columns=["id"],
    )


@job(120_000, "items")
def time_weighted(bench: Bench, size: int) -> None:
    """A Window with `time_mean` for each minute and 100 keys."""
    bench.lines(readings(size))
    window = node(
        "Window",
        "read",
        key="machine",
        time="at",
        length="1m",
        max_hold=1,
        metrics={"mean": {"op": "time_mean", "field": "celsius"}},
    )
    bench.flow(
        document(read=reader(), window=window, write=writer("window.windows", columns=["machine", "start", "mean"]))
    )
    bench.python("""
        from datetime import datetime
        last, sums = {}, {}
        for i in items():
            now = datetime.fromisoformat(i['at'][:-1])
            if i['machine'] in last:
                then, before = last[i['machine']]
                total = sums.setdefault((i['machine'], before['at'][:16] + ':00Z'), [0, 0])
                seconds = (now - then).total_seconds()
                total[0] += before['celsius'] * seconds; total[1] += seconds
            last[i['machine']] = now, i
        for (machine, start), (area, seconds) in sums.items():
            emit({'machine': machine, 'start': start, 'mean': area / seconds})""")
    ours = {(row["machine"], row["start"]): row["mean"] for row in bench.values("out.jsonl")}
    # The two differ in how long the last value holds.
    expect(
        all(
            math.isclose(ours[row["machine"], row["start"]], row["mean"])
            for row in bench.values("expected.jsonl")[:-100]
        ),
        "another mean",
    )


@job(100_000, "items")
def counter(bench: Bench, size: int) -> None:
    """A Counter with 100 keys."""
    through(
        bench,
        size,
        node("Counter", "read", key="machine"),
        """
        counts = {}
        for i in items():
            counts[i['machine']] = counts.get(i['machine'], 0) + 1
            emit(i | {'count': counts[i['machine']]})""",
    )


@job(100_000, "items")
def running_sum(bench: Bench, size: int) -> None:
    """A State with a sum for each of 100 keys."""
    through(
        bench,
        size,
        node("State", "read", key="machine", initial=0, update="state + id"),
        """
        sums = {}
        for i in items():
            sums[i['machine']] = sums.get(i['machine'], 0) + i['id']
            emit({'id': i['id'], 'state': sums[i['machine']]})""",
        columns=["id", "state"],
    )


@job(100_000, "items")
def changes(bench: Bench, size: int) -> None:
    """Changes of a condition, with 100 keys."""
    through(
        bench,
        size,
        node("Changes", "read", key="machine", time="at", value="celsius > 90"),
        """
        last = {}
        for i in items():
            is_hot = i['celsius'] > 90
            if last.get(i['machine']) != is_hot: last[i['machine']] = is_hot; emit({'id': i['id']})""",
        columns=["id"],
    )


@job(100_000, "items")
def throttle(bench: Bench, size: int) -> None:
    """A Throttle that passes one item in ten seconds for each of 100 keys."""
    through(
        bench,
        size,
        node("Throttle", "read", key="machine", time="at", every="10s"),
        """
        from datetime import datetime
        passed = {}
        for i in items():
            now = datetime.fromisoformat(i['at'][:-1])
            if i['machine'] not in passed or (now - passed[i['machine']]).total_seconds() >= 10:
                passed[i['machine']] = now; emit({'id': i['id']})""",
        columns=["id"],
    )


@job(100_000, "items")
def rules(bench: Bench, size: int) -> None:
    """Rules from a file, with a limit for each of 100 keys."""
    bench.table(({"machine": f"m{k}", "field": "celsius", "limit": 90 + k % 10} for k in range(100)), "limits.csv")
    through(
        bench,
        size,
        node("Rules", "read", table="limits.csv", settle=0, key="machine", time="at"),
        """
        import csv
        limits, raised = {row['machine']: float(row['limit']) for row in csv.DictReader(open('limits.csv'))}, set()
        for i in items():
            if i['celsius'] <= limits[i['machine']]: raised.discard(i['machine'])
            elif i['machine'] not in raised:
                raised.add(i['machine']); emit({'key': i['machine'], 'since': i['at']})""",
        "middle.raised",
        ordered=False,
        columns=["key", "since"],
    )
