"""Checks that outages, full links, kills and the clocks of other keys change no result of a keyed node."""

import http.server
import json
import random
import subprocess
import tempfile
import threading
import time
from pathlib import Path

ITEMS = 600
KILLS = 2
START = 1_767_225_600
# Longer than the silence after which time passes without items.
OUTAGE_SECONDS = 1.4

SUM = {"sum": {"op": "sum", "field": "v"}}
RULES = [{"rule": "high", "field": "v", "limit": 20, "for": 7}]
# By name: the type, its settings, and its outputs. Each key of these follows its own clock.
BY_KEY = {
    "alarm": ("Alarm", {"when": "v > 20", "for": 7, "clear_after": 3, "repeat": 11}, "raised cleared"),
    "silence": ("Alarm", {"silent": 9}, "raised cleared"),
    "rules": ("Rules", {"table": RULES}, "raised cleared"),
    "throttle": ("Throttle", {"every": 7, "last": True}, "passed"),
    "debounce": ("Throttle", {"quiet": 5}, "passed"),
    "changes": ("Changes", {"value": "v", "deadband": 30, "expire": 15}, "changes"),
    "state": ("State", {"update": "state + v", "initial": 0, "expire": 15}, "states"),
    "own": ("Window", {"length": 5, "close_by": "key", "lateness": 0, "metrics": SUM}, "windows late"),
    "detect": ("Detect", {"value": "v", "grade": "fast"}, "scored"),
    "forecast": ("Forecast", {"value": "v", "step": 30, "horizon": 60, "every": 400}, "forecasts skipped"),
}
# The keys of these share a watermark.
SHARED = {
    "tumbling": ("Window", {"length": 2, "close_by": "all", "lateness": 0, "metrics": SUM}, "windows late"),
    "sessions": ("Window", {"gap": 3, "close_by": "all", "lateness": 0, "metrics": SUM}, "windows late"),
}


class Server(http.server.ThreadingHTTPServer):
    """Answers 503 for a while when a path gets one of the request numbers that `outages` lists for it."""

    def __init__(self, outages):
        super().__init__(("127.0.0.1", 0), Handler)
        self.outages = outages
        self.requests = dict.fromkeys(outages, 0)
        self.down_until = dict.fromkeys(outages, 0.0)
        self.refused = set()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def status(self, path):
        if time.monotonic() >= self.down_until[path]:
            self.requests[path] += 1
            if self.requests[path] not in self.outages[path]:
                return 200
            self.down_until[path] = time.monotonic() + OUTAGE_SECONDS
        self.refused.add(path)
        return 503

    def handle_error(self, *_):
        """A kill breaks the connections."""


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(self.server.status(self.path))
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def make_items(rng):
    """Items in the order of their times, with gaps in their values, and with some that are repeated later."""
    keys = [f"k{number}" for number in range(rng.randint(2, 6))]
    items = []
    at = START
    for seq in range(ITEMS):
        at += rng.choice([0, 1, 1, 2, 2, 12])
        value = None if rng.random() < 0.03 else rng.randint(-20, 60)
        items.append({"k": rng.choice(keys), "at": at, "v": value, "seq": seq, "ahead": False})
        if rng.random() < 0.02:
            items.append(rng.choice(items[-30:]))
    # With these, no timer depends on how far the other keys have come at the end.
    return items + [{"k": key, "at": at + 1, "v": 0, "seq": ITEMS, "ahead": False} for key in keys]


def add_skewed_keys(items, rng):
    """Adds keys whose clocks are behind, ahead of the others, and ahead of the machine's."""
    skews = {
        "behind": -rng.randint(30, 7200),
        "ahead": rng.randint(30, 7200),
        "future": int(time.time()) + 7200 - START,
    }
    mixed = []
    newest = 0
    for item in items:
        newest = max(newest, item["at"])
        for name, skew in skews.items():
            if item["at"] == newest and rng.random() < 0.2:
                changes = {"k": f"skewed-{name}", "at": newest + skew, "seq": -1 - len(mixed), "ahead": name == "ahead"}
                mixed.append(item | changes)
        mixed.append(item)
    return mixed


def make_document(url, capacity):
    def node(kind, source, **config):
        return {"type": kind, "from": source, "config": config}

    def call(source, path):
        retry = {"max_attempts": 1000, "delay_ms": 50, "max_delay_ms": 50}
        return node("HTTPRequest", source, url=url + path) | {"into": "answer", "retry": retry}

    reader = {"type": "JSONLinesReader", "config": {"file_path": "items.jsonl"}}
    nodes = {
        "read": reader,
        "again": reader,
        # The servers get batches, because a call for each item would take most of the time.
        "bundle": node("Batch", "read", size=20),
        "before": call("bundle", "/before"),
        "items": node("Split", "before", list="items"),
        # A key that is ahead of the others, but not of the machine, makes their items late unless they close by key.
        "shared": node("Filter", "items", field="ahead", value=False),
        "direct": node("Filter", "again", field="ahead", value=False),
    }
    outputs = []
    for source, table in [("items", BY_KEY), ("shared", SHARED)]:
        for name, (kind, config, names) in table.items():
            nodes[name] = node(kind, source, key="k", time="at", **config)
            outputs += [f"{name}.{output}" for output in names.split()]

    nodes["merged"] = node("Window", ["shared", "direct"], key="k", time="at", length=2, lateness=0, metrics=SUM)
    fuse = {"streams": ["a", "b"], "key": "seq", "time": "at", "within": 1, "lateness": 400}
    nodes["pairs"] = node("Fuse", {"a": "shared", "b": "direct"}, **fuse)
    outputs += ["merged.windows", "merged.late", "pairs.groups", "pairs.unmatched"]

    for output in outputs:
        nodes[output.replace(".", "_")] = node("JSONLinesWriter", output, file_path=output)
    nodes["outgoing"] = node("Batch", outputs, size=200)
    nodes["behind"] = call("outgoing", "/behind")
    links = {"qos": "durable", "capacity": capacity}
    return {"format": "2.0", "name": "keyed", "links": links, "nodes": nodes}, outputs


def run(program, items, rng=None):
    """Returns the rows of each output by key. With `rng`, the flow has outages, small links and kills."""
    outages = {"/before": [], "/behind": []}
    if rng:
        outages = {"/before": rng.sample(range(2, ITEMS // 20), 2), "/behind": rng.sample(range(1, 10), 1)}
    server = Server(outages)
    document, outputs = make_document(f"http://127.0.0.1:{server.server_port}", rng.randint(8, 30) if rng else 10_000)

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "items.jsonl").write_text("".join(json.dumps(item) + "\n" for item in items))
        (folder / "flow.json").write_text(json.dumps(document))
        kill_at = sorted(rng.sample(range(1, ITEMS // 20 - 5), KILLS)) if rng else []
        for request in [*kill_at, None]:
            run_until(program, folder, server, request)

        server.shutdown()
        server.server_close()
        assert not rng or server.refused == set(outages), f"only {server.refused} had an outage"
        return {output: rows_by_key(folder / output) for output in outputs}


def run_until(program, folder, server, request):
    """Runs the flow to its end, or kills it when the server before the nodes has had that many requests."""
    command = [program, "flow", "run", "flow.json", "--json"]
    with (folder / "log").open("w") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as child:
        while request and child.poll() is None and server.requests["/before"] < request:
            time.sleep(0.005)
        if request:
            child.kill()
        try:
            status = child.wait(timeout=300)
        finally:
            child.kill()
    assert status == (-9 if request else 0), (folder / "log").read_text()[-3000:]


def rows_by_key(path):
    rows = {}
    for line in path.read_text().splitlines():
        row = json.loads(line)
        part = row.get("a") or row.get("b") or row
        rows.setdefault(part.get("k", part.get("key")), []).append(row)

    # The rows of two sources come in any order.
    if path.name.startswith(("pairs", "merged.late")):
        for of_key in rows.values():
            of_key.sort(key=json.dumps)
    return rows


def assert_same(actual, expected, place):
    for output, rows in expected.items():
        keys = [key for key in {*rows, *actual[output]} if not key.startswith("skewed")]
        for key in keys:
            found, wanted = actual[output].get(key, []), rows.get(key, [])
            first = next((pair for pair in zip(found, wanted, strict=False) if pair[0] != pair[1]), None)
            assert found == wanted, f"{place}, {output}, {key}: {len(found)} rows for {len(wanted)}; {first}"


def check(program, seed):
    rng = random.Random(seed)
    items = make_items(rng)
    expected = run(program, items)
    for name in [*BY_KEY, *SHARED]:
        assert any(rows for output, rows in expected.items() if output.startswith(f"{name}.")), f"{name} is empty"

    assert_same(run(program, items, rng), expected, f"seed {seed} with outages")
    assert_same(run(program, add_skewed_keys(items, rng)), expected, f"seed {seed} with skewed keys")
