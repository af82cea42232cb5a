#!/usr/bin/env python3
"""Generates and packs the data sets of 0.2.0, which cover what those of 0.1.0 lack.

Usage: release_0_2.py PROGRAM [NAME...]
The archives are written to ../data, or to the folder in DATA.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
from check_0_2 import artifact_command, converge, data_host, placing_hosts, replicas_of, run_model, upload_piece  # noqa: E402
from control import make_control  # noqa: E402
from devices import make_devices  # noqa: E402
from functions import make_functions  # noqa: E402
from kx import Host, clean_environment, kailash, logged, until  # noqa: E402
from plant import make_months, make_plant  # noqa: E402
from recovery import make_recovery, make_restored  # noqa: E402

PROGRAM = os.path.abspath(sys.argv[1])


def node(kind, **config):
    return {"type": kind, "config": config}


def document(name, nodes, *connections, **more):
    links = [{"from": link[0], "to": link[1]} | ({"stream": link[2]} if link[2:] else {}) for link in connections]
    return {"format": "1.0", "name": name, "nodes": nodes, "connections": links} | more


def host(root):
    """A data folder with restricted keys, an audit log, a document with `inputs`, and a quarantined run."""
    work = root / "work"
    (root / "host.toml").write_text('[host]\ndata = "data"\nfolder = "work"\n[runs]\nslow_start_s = 0\n[journal]\nkeep_days = 36500\n[nodes]\nread = ["work"]\n')

    def add_key(*words):
        return json.loads(kailash(PROGRAM, "keys", "--data", "data", "--json", "add", *words, cwd=root).stdout)

    keys = {
        "admin": add_key("admin", "--scopes", "read,execute,manage"),
        "shop": add_key("shop", "--workflows", "greet*", "--expires", "2999-01-01", "--max-runs", "5", "--rate", "1000"),
        "blind": add_key("blind", "--scopes", "read", "--hide-outputs"),
    }
    inputs = {"who": {"type": "string", "required": True, "to": "say.who"}}
    documents = [
        document("greeting", {"say": node("Template", template="hello {{ who }}")}, format="1.1", inputs=inputs),
        document("blocked", {"read": node("TextReader", file_path="pipe")}),
        document("broken", {"read": node("JSONLinesReader", file_path="missing.jsonl"), "windows": node("Window", size=2)}, ("read.data", "windows.data", True)),
        document("cached", {"set": node("Cache", operation="set", key="k", value=42),
                            "wait": node("SignalWait", signal_name="go") | {"timeout_ms": 100 * 365 * 86400 * 1000},
                            "get": node("Cache", operation="get")},
                 ("set.value", "wait.data"), ("wait.signal_data", "get.key")),
    ]
    # Reading a pipe without a writer keeps a run running.
    os.mkfifo(work / "pipe")

    def start():
        return Host(PROGRAM, root, "--config", "host.toml", key=keys["admin"]["token"])

    with start() as one:
        for workflow in documents:
            one.do("PUT", f"/workflows/{workflow['name']}", workflow)
        shop = {"authorization": f"Bearer {keys['shop']['token']}"}
        runs = {"greeting": one.do("POST", "/workflows/greeting/execute", {"inputs": {"who": "Ada"}}, headers=shop)["run_id"]}
        for name, status in (("broken", "failed"), ("cached", "suspended"), ("blocked", "running")):
            runs[name] = one.do("POST", f"/workflows/{name}/execute", {"mode": "async"})["run_id"]
            one.until(runs[name], status)
        until("the audit log has the runs", lambda: all(run in kailash(PROGRAM, "audit", "--data", "data", cwd=root).stdout for run in runs.values()))
    with start() as one:
        until("the run is resumed", (root / "data/resumed" / runs["blocked"]).exists)
    with start() as one:
        until("the run is quarantined", lambda: one.run(runs["blocked"]).get("quarantined"))
        one.stop()
    (work / "pipe").unlink()
    (work / "pipe").write_text("at last")
    for name in ("clock.json", "keys-required", "key-restrictions.json", "audit/changes.jsonl", "audit/activity.jsonl", f"resumed/{runs['blocked']}"):
        assert (root / "data" / name).exists(), name
    assert (root / "data/keys.json").read_text().count("blake3:") == len(keys)
    audit = [json.loads(line) for line in kailash(PROGRAM, "audit", "--data", "data", "--json", cwd=root).stdout.splitlines()]
    return {"kind": "keyed_host", "keys": keys, "runs": runs, "audit": audit}


def signature(root):
    """A document with `outputs`, and journals with the times of nodes and the inputs of a failed one."""
    nodes = {
        "check": node("Reject", when="item < 1", message="too few"),
        "wait": node("SignalWait", signal_name="go"),
        "price": node("Expression", expression="{'total': item * 12, 'margin': item * 5}"),
    }
    quote = document("quote", nodes, ("check.result", "wait.data"), ("wait.signal_data", "price.item"), format="1.1",
                     inputs={"count": {"to": "check.item"}}, outputs={"total": "price.result.total"})
    (root / "host.toml").write_text('[host]\ndata = "data"\n[runs]\nslow_start_s = 0\n[journal]\nkeep_days = 36500\n')
    runs = {}
    with Host(PROGRAM, root, "--config", "host.toml") as one:
        one.do("PUT", "/workflows/quote", quote)
        for status, count in (("failed", 0), ("suspended", 1)):
            runs[status] = one.do("POST", "/workflows/quote/execute", {"mode": "async", "inputs": {"count": count}})["run_id"]
            one.until(runs[status], status)
        one.stop()
    shown = json.loads(kailash(PROGRAM, "runs", "--journal", "data/journal", "show", runs["failed"], "--json", cwd=root).stdout)
    assert "too few" in json.dumps(shown["nodes"]) and "inputs" in json.dumps(shown["nodes"]), shown
    return {"kind": "signature", "runs": runs, "timeline": shown["nodes"]}


def retry(root):
    """A suspended retry that carries a side effect of a deleted run, and a failed run with printed text."""
    nodes = {
        "wait": node("SignalWait", signal_name="go"),
        "log": node("AuditLog", file_path="log.jsonl", action="booked") | {"after": "wait"},
        "share": node("PythonCode", code="print('dividing')\nresult = 12 // parts") | {"after": "log"},
    }
    shares = {"format": "2.0", "name": "shares", "nodes": nodes, "inputs": {"parts": {"to": "share.parts"}}, "outputs": {"share": "share.result"}}
    (root / "host.toml").write_text('[host]\ndata = "data"\nfolder = "work"\n[runs]\nslow_start_s = 0\n[journal]\nkeep_days = 36500\n')
    with Host(PROGRAM, root, "--config", "host.toml") as one:
        one.do("PUT", "/workflows/shares", shares)
        failed = [one.do("POST", "/workflows/shares/execute", {"mode": "async", "inputs": {"parts": 0}})["run_id"] for _ in range(2)]
        for run in failed:
            one.do("POST", f"/runs/{run}/signal", {"name": "go"})
            one.until(run, "failed")
        suspended = one.do("POST", f"/runs/{failed[0]}/retry", {"from_start": True, "inputs": {"parts": 4}})["run_id"]
        one.until(suspended, "suspended")
        one.do("DELETE", f"/runs/{failed[0]}")
        one.stop()
    return {"kind": "retry", "runs": {"retried": failed[0], "suspended": suspended, "failed": failed[1]}}


def applied(root):
    """Two versions of a set with a workflow, its text, a flow, a var, and a schedule with both policies."""
    source = '# Ten pieces.\nformat: "2.0"\nvars: {rate: 1}\nnodes: {total: {type: Expression, config: {expression: 10 * vars.rate}}}\n'
    price = {"format": "2.0", "vars": {"rate": 1}, "nodes": {"total": node("Expression", expression="10 * vars.rate")}}
    ticks = {"format": "2.0", "nodes": {"clock": node("Timer", every=3600), "count": node("Counter") | {"from": "clock"}}}
    (root / "host.toml").write_text('[host]\ndata = "data"\nfolder = "work"\n')
    with Host(PROGRAM, root, "--config", "host.toml") as one:
        for rate in (2, 3):
            yearly = {"workflow": "price", "cron": f"0 0 {rate} 1 *", "overlap": "skip", "missed": "skip"}
            members = {"documents": {"price": price, "ticks": ticks}, "sources": {"price": source}, "schedules": {"yearly": yearly}}
            one.do("POST", "/sets/plant/apply", members | {"vars": {"rate": rate}})
            until("the set is served", lambda: one.get("/rollouts/set/plant")["state"] == "completed")
        one.stop()
    return {"kind": "applied", "source": source}


def killed_flow(root, flow, is_halfway):
    """Runs `flow` until it `is_halfway`, and kills it."""
    work = root / "work"
    (work / "flow.json").write_text(json.dumps(flow, indent=1))
    command = [PROGRAM, "flow", "run", "flow.json", "--keep", "../links", "--quiet"]
    child = subprocess.Popen(command, cwd=work, env=clean_environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    try:
        until("the flow is halfway", lambda: child.poll() is not None or is_halfway())
        assert child.poll() is None, child.communicate()
    finally:
        child.kill()
        child.wait()
    # Earlier releases open these sets too. They refuse a commit log, which this command moves into the ledgers.
    kailash(PROGRAM, "flow", "run", "flow.json", "--keep", "../links", "--dry-run", cwd=work)


def readers(root):
    """Three readers in the middle of their files. The check rotates these, so that only the fingerprints lead to the rest."""
    work, rows = root / "work", 400
    files = {"jsonl": ("JSONLinesReader", "data", "", "{}\n"), "txt": ("TextReader", "lines", "", "{}\n"), "csv": ("CSVReader", "data", "n,m\n", "{},0\n")}
    nodes, connections = {}, []
    for name, (kind, output, header, row) in files.items():
        (work / f"in.{name}").write_text(header + "".join(row.format(n) for n in range(rows)))
        code = "import time\ntime.sleep(0.002)\nresult = int(r['n'] if isinstance(r, dict) else r)"
        nodes |= {name: node(kind, file_path=f"in.{name}"), f"slow-{name}": node("PythonCode", code=code), f"log-{name}": node("JSONLinesLog", folder=name)}
        connections += [(f"{name}.{output}", f"slow-{name}.r", {"qos": "durable", "capacity": 20}), (f"slow-{name}.result", f"log-{name}.data", "durable")]
    killed_flow(root, document("readers", nodes, *connections), lambda: all(logged(work / name) for name in files))
    assert all(len(logged(work / name)) < rows // 2 for name in files), "a reader may have reached its end"
    assert sum(b"fingerprint" in log.read_bytes() for log in (root / "links").rglob("*.log")) == 2 * len(files)
    new = {name: header + row.format(rows) for name, (_, _, header, row) in files.items()}
    return {"kind": "rotated_readers", "rows": rows + 1, "new": new}


def stages(root):
    """Stages that hold items or sums behind durable links."""
    work, ticks, keys, size = root / "work", 300, 40, 7
    nodes = {
        "clock": node("Timer", every=0.01, count=ticks),
        "key": node("Expression", expression=f"{{'key': t.tick % {keys}}}"),
        "once": node("Expression", expression="k.key") | {"flow": {"distinct": "key"}},
        "delay": node("Delay", seconds=1.5),
        "windows": node("Window", size=size),
        "total": node("Aggregate", metrics={"sum": {"op": "sum", "field": "tick"}, "count": {"op": "count"}}),
    } | {f"log-{name}": node("JSONLinesLog", folder=name) for name in ("once", "delay", "windows")}
    links = [("clock.ticks", target) for target in ("key.t", "delay.data", "windows.data", "total.data")]
    links += [("key.result", "once.k"), ("once.result", "log-once.data"), ("delay.data", "log-delay.data"), ("windows.windows", "log-windows.data")]
    flow = document("stages", nodes, *[(*link, "durable") for link in links])
    killed_flow(root, flow, lambda: len(logged(work / "once")) == keys and len(logged(work / "windows")) * size > 2 * keys)
    assert len(logged(work / "windows")) * size < ticks - keys, "too few ticks are left to show a forgotten key"
    return {"kind": "stages", "ticks": ticks, "keys": keys, "size": size}


def python_state(root):
    """A Python source with its position, a Python class with state by key, and a program with state."""
    work, count = root / "work", 400
    (work / "nodes.py").write_text(PYTHON_NODES)
    program = """sed -u -E 's/.*"state":null.*/{"items": ["first"], "state": "seen"}/; t; s/.*/{}/'"""
    nodes = {
        "numbers": node("Python", path="nodes.py", entry="Numbers", fps=200, count=count),
        "sums": node("Python", path="nodes.py", entry="Sums", key="n % 3") | {"from": "numbers"},
        "first": node("Program", command=["sh", "-c", program]) | {"from": "numbers"},
    } | {f"log-{name}": node("JSONLinesLog", folder=name) | {"from": name} for name in ("sums", "first")}
    killed_flow(root, {"format": "2.0", "name": "python", "nodes": nodes}, lambda: len(logged(work / "sums")) > 50 and logged(work / "first"))
    assert len(logged(work / "sums")) < count - 50, "too few items are left to show a forgotten state"
    return {"kind": "python_state", "count": count}


PYTHON_NODES = """\
import collections

class Numbers:
    def __init__(self, count):
        self.count, self.n = count, 0
    def loop(self):
        self.n += 1
        return {"n": self.n} if self.n <= self.count else None

class Sums:
    def __init__(self):
        self.seen = collections.deque()
    def loop(self, item):
        self.seen.append(item["n"])
        return sum(self.seen)
"""


def control(root):
    """A poll, a state machine, timers by key and held values in the middle of their rows, and a link that was sent."""
    return make_control(PROGRAM, root)


def plant(root):
    """A history with summaries, samples and recent samples, an acknowledged alarm, a press, and a key for a panel."""
    return make_plant(PROGRAM, root)


def months(root):
    """A history with a joined month, a late day of it, and recent samples."""
    return make_months(PROGRAM, root)


def keyed(root):
    """A short document whose nodes hold state by key, timers and half-written files, and a dead letter."""
    work, ticks = root / "work", 300
    by_key = {"key": "tick % 3", "time": "1767225600 + tick"}
    stateful = {
        "changes": ("changes", node("Changes", **by_key, value="tick // 50")),
        "sums": ("states", node("State", **by_key, initial=0, update="state + tick")),
        "some": ("passed", node("Throttle", **by_key, every=70, last=True)),
        "alarms": ("raised", node("Alarm", **by_key, when="tick > 10", **{"for": 200})),
        "rules": ("raised", node("Rules", **by_key, match="key", value="tick", table=[{"rule": "high", "key": 1, "limit": 10, "for": 200}])),
        "windows": ("windows", node("Window", **by_key, length=250, metrics={"sum": {"op": "sum", "field": "tick"}})),
        "batches": ("batches", node("Batch", size=250)),
    }
    nodes = {"clock": node("Timer", every=0.01, count=ticks), "ticks": node("Map", expression="{'tick': tick}") | {"from": "clock"}}
    nodes |= {name: config | {"from": "ticks"} for name, (_, config) in stateful.items()}
    pairs = node("Fuse", streams=["a", "b"], key={"a": "tick + 150", "b": "tick"}, time=by_key["time"], within=200)
    nodes["pairs"] = pairs | {"from": {"a": "ticks", "b": "ticks"}}
    nodes["joined"] = node("Expression", expression="{'sum': a.tick + b.state}") | {"from": {"a": "ticks", "b": "sums"}}
    outputs = {name: output for name, (output, _) in stateful.items()} | {"pairs": "groups", "joined": "result"}
    nodes |= {f"write-{name}": node("JSONLinesWriter", file_path=f"{name}.jsonl") | {"from": f"{name}.{output}"} for name, output in outputs.items()}
    nodes["table"] = node("CSVWriter", file_path="shares.csv", columns={"share": "600 // (tick - 7)"}) | {"from": "ticks"}
    flow = {"format": "2.0", "name": "keyed", "nodes": nodes}
    with tempfile.TemporaryDirectory() as whole:
        (Path(whole) / "flow.json").write_text(json.dumps(flow))
        kailash(PROGRAM, "flow", "run", "flow.json", "--keep", "links", "--json", cwd=whole)
        files = {name: (Path(whole) / name).read_text() for name in ["shares.csv", *(f"{name}.jsonl" for name in outputs)]}
    assert all(files.values()), files
    joined = work / "joined.jsonl"
    killed_flow(root, flow, lambda: joined.exists() and joined.read_text().count("\n") > 80)
    assert joined.read_text().count("\n") < 150, "the timers may have fired"
    return {"kind": "keyed", "files": files}


def placed(root):
    """Three hosts with a placed flow that has moved once, and the local store that the ignored test `write_frozen_store` writes to DESIRED_STORE."""
    ticks, local = 600, {"hosts": ["edge-1"], "standbys": 0}
    nodes = {"clock": node("Timer", every=0.01, count=ticks), "count": node("Counter"), "log": node("JSONLinesLog", folder="counts")}
    flow = document("counter", nodes, ("clock.ticks", "count.data", "durable"), ("count.counts", "log.data", "durable"), format="1.1",
                    place={"clock": local, "log": local, "count": {"hosts": ["edge-2", "edge-3"], "prefer": ["edge-2"]}})
    with ExitStack() as stack:
        host = placing_hosts(PROGRAM, root, stack, is_new=True)[0]
        until("three hosts vote", lambda: [(m["voter"], m["lifecycle"]) for m in host.get("/cluster")["members"]] == [(True, "active")] * 3)
        host.do("PUT", "/workflows/counter", flow)
        until("the flow is deployed", lambda: host.ask("PUT", "/flows/counter", {})[0] == 200)
        until("the counter has counted", lambda: len(logged(root / "work/counts")) > 50)
        migration = host.do("POST", "/migrations", {"workloads": ["counter/count"], "target": "edge-3"})["id"]
        assert host.get(f"/migrations/{migration}?wait=true")["phase"] == "completed"
        counted = len(logged(root / "work/counts"))
        until("the counter counts on the target", lambda: len(logged(root / "work/counts")) > counted + 50)
        assert next(part for part in host.get("/flows/counter")["parts"] if part["name"] == "count")["standbys"] == {"edge-2": "in_sync"}
    assert len(logged(root / "work/counts")) < ticks - 100
    shutil.copytree(os.environ["DESIRED_STORE"], root / "desired")
    return {"kind": "placed", "ticks": ticks, "migration": migration}


def store_artifacts(root, host, key, signer):
    """Stores a signed data set, and the first half of another artifact."""
    files = {"about.txt": "readings\n", "2026/march.csv": "".join(f"{number},21.5\n" for number in range(2000))}
    pieces = ["the first half " * 100, "the second half " * 100]
    with tempfile.TemporaryDirectory() as scratch:
        folder, whole = (Path(scratch) / name for name in ("readings", "whole"))
        for name, content in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(content)
        stored = artifact_command(PROGRAM, root, host, "put", folder, "--sign", key)
        # Python has no BLAKE3, so the program computes the hash of the unfinished upload.
        whole.write_text("".join(map(json.dumps, pieces)))
        upload = {"hash": artifact_command(PROGRAM, root, host, "put", whole)["hash"], "pieces": pieces}
    host.do("DELETE", f"/artifacts/{upload['hash']}")
    assert upload_piece(host, upload, 0) == 202
    return {"hash": stored["hash"], "signer": signer, "files": files, "upload": upload}


def edge_data(root):
    """Two hosts with a collection of each merge type, conflicts, deletions, pending writes, strong entries, artifacts and a model."""
    specs = {"products": {}, "stock": {"merge": "counter"}, "tags": {"merge": "set"}, "shelves": {"merge": "map"},
             "offers": {"merge": "register"}, "peaks": {"merge": "function", "function": "values | max"}}
    first = {"products": "first", "stock": 100, "tags": ["metric", "sale"], "shelves": {"row": 1, "bin": 1}, "offers": "first", "peaks": 1}
    fields = [{"name": "id", "type": "text"}, {"name": "celsius", "type": "float", "index": True}, {"name": "note", "type": "text", "optional": True}]
    model = {"name": "sensor", "key": "id", "fields": fields, "edge_enabled": True}
    records = [{"id": "a", "celsius": 20.5, "note": "roof"}, {"id": "b", "celsius": -3.25, "note": None}]
    names = [*specs, "model.sensor"]

    def write(host, name, *writes):
        results = host.do("POST", f"/data/{name}/entries", {"writes": writes})["results"]
        assert all("version" in result for result in results), results

    def write_alone(host, number):
        """Changes `bolt` in each collection. The first host also deletes `nut`, which the second one changes."""
        changes = {"products": {"put": f"edge-{number}"}, "stock": {"add": -number}, "tags": [{"remove": ["sale"]}, {"insert": ["zinc"]}][number - 1],
                   "shelves": {"update": {"row": 1 + number}}, "offers": {"put": f"edge-{number}"}, "peaks": {"put": 10 // number}}
        for name, change in changes.items():
            write(host, name, {"key": "bolt"} | change, {"key": "nut"} | ({"delete": True} if number == 1 else change))

    key = root / "release.key"
    signer = kailash(PROGRAM, "artifact", "keygen", key, cwd=root).stdout.strip()
    with data_host(PROGRAM, root, 1, is_founder=True, signer=signer) as one:
        with data_host(PROGRAM, root, 2) as two:
            until("two hosts vote", lambda: [(m["voter"], m["lifecycle"]) for m in one.get("/cluster")["members"]] == [(True, "active")] * 2)
            for name, spec in specs.items():
                one.do("PUT", f"/data/{name}", spec)
                write(one, name, *[{"key": key, "put": first[name]} for key in ("bolt", "nut", "rivet")], {"key": "rivet", "delete": True})
            write(one, "products", {"key": "manual", "put": "a large value " * 25_000})
            one.do("PUT", "/data/invoices", {"strong": True})
            write(one, "invoices", {"key": "1", "put": {"cents": 250}}, {"key": "2", "put": {"cents": 1}}, {"key": "2", "delete": True})
            strong = one.get("/data/invoices/entries?consistency=strong")["entries"]
            for record in records:
                run_model(one, model, operation="create", record=record)
            artifacts = store_artifacts(root, one, key, signer)
            key.unlink()
            until("both hosts have each replica", lambda: all(two.ask("GET", f"/data/{name}")[1].get("size") for name in names))
            converge([one, two], names)
            assert run_model(two, model, operation="query", order_by=["id"])["records"] == records
        write_alone(one, 1)
    with data_host(PROGRAM, root, 2) as two:
        write_alone(two, 2)
        with data_host(PROGRAM, root, 1) as one:
            converge([one, two], names)
            replicas = {"edge-2": replicas_of(two)}
            two.kill()
            # These writes stay pending. They make edge-1 replace its records of `products` with a snapshot.
            write(one, "stock", {"key": "bolt", "add": 1000})
            segment = min((root / "edge-1/collections/replicas/products/log").glob("*.log"))
            for number in range(200):
                if not segment.exists():
                    break
                write(one, "products", {"key": "draft", "put": f"{number:4}" * 50_000})
            assert not segment.exists(), "there is no snapshot"
            write(one, "products", {"key": "draft", "delete": True})
            replicas["edge-1"] = replicas_of(one)

    values = {name: {entry["key"]: entry["value"] for entry in replica["entries"]} for name, replica in replicas["edge-1"].items()}
    bolts = {name: values[name]["bolt"] for name in specs} | {"tags": sorted(values["tags"]["bolt"])}
    assert bolts == {"products": "edge-2", "stock": 1097, "tags": ["metric", "zinc"], "shelves": {"row": 3, "bin": 1}, "offers": ["edge-1", "edge-2"], "peaks": 10}, bolts
    assert not any("rivet" in values[name] for name in specs) and [entry["key"] for entry in strong] == ["1"]
    # Counters and sets have no conflicts. A register or a function has one only with a deletion.
    conflicts = {name: [conflict["key"] for conflict in replicas["edge-1"][name]["conflicts"]] for name in specs}
    assert conflicts == {"products": ["bolt", "nut"], "stock": [], "tags": [], "shelves": ["bolt", "nut"], "offers": ["nut"], "peaks": ["nut"]}, conflicts
    assert all(any((root / host / "collections/replicas/products/values").rglob("*")) for host in replicas)
    return {"kind": "edge_data", "replicas": replicas, "bolts": bolts["stock"], "strong": strong, "artifacts": artifacts, "model": model, "records": records}


def devices(root):
    """A device with delivered, undelivered and rejected results, pipelines, settings, state, a conflict and a model file, and the database of its hub."""
    return make_devices(PROGRAM, root)


def functions(root):
    """A host with rollouts of a workflow, a flow and a Python function, stored schedules, and the file of an `EdgeCache`."""
    return make_functions(PROGRAM, root)


def recovery(root):
    """Backups of a recovered member with idempotent additions, collected tombstones and an unproven version, and of a device with dropped results."""
    return make_recovery(PROGRAM, root)


def restored(root):
    """A member before its first start from a backup."""
    return make_restored(PROGRAM, root)


def formats_of(name):
    """The present numbers of the formats for which guides/formats.md names the data set."""
    rows = re.findall(r"^\| `(\S+)` \|.*\| \[(\d+\.\d+)\]\(.*?\) \| (.*?) \|", (HERE.parents[3] / "guides/formats.md").read_text(), re.MULTILINE)
    return {format: number for format, number, sets in rows if f"`{name}`" in sets}


SETS = {"host-0.2": host, "flow-0.2": readers, "stages-0.2": stages, "keyed-0.2": keyed, "python-0.2": python_state, "signature-0.2": signature, "retry-0.2": retry, "set-0.2": applied, "placed-0.2": placed, "data-0.2": edge_data,
        "devices-0.2": devices, "functions-0.2": functions, "recovery-0.2": recovery, "restored-0.2": restored, "control-0.2": control, "plant-0.2": plant, "months-0.2": months}
for name in sys.argv[2:] or SETS:
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder) / name
        (root / "work").mkdir(parents=True)
        made = {"made_by": kailash(PROGRAM, "--version", cwd=root).stdout.strip(), "made_at": time.strftime("%FT%TZ", time.gmtime())}
        expected = SETS[name](root) | made | {"what": SETS[name].__doc__, "formats": formats_of(name)}
        (root / "expected.json").write_text(json.dumps(expected, indent=1))
        subprocess.run([sys.executable, HERE / "pack.py", root, os.environ.get("DATA", HERE.parent / "data")], check=True)
