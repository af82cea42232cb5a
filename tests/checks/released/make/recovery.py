"""The data set of a recovered member and a device, for release_0_2.py."""

import json
import shutil
from base64 import b64encode

from check_devices import device_host
from check_recovery import COUNTERS, RECOVERY_PORT, RESTORED_PORT, first_member, keyed_run, member_host, values_of
from devices import pipeline
from kx import free_port, kailash, until

from functions import CACHE_FILE, price, roll_out

TICKS = 100


def adding_flow():
    nodes = {
        "clock": {"type": "Timer", "config": {"every": 0.02, "count": TICKS}},
        "one": {"type": "Expression", "config": {"expression": "1"}},
        "windows": {"type": "Window", "config": {"size": 7}},
        "log": {"type": "JSONLinesLog", "config": {"folder": "windows"}},
    }
    links = [("clock.ticks", "one.item"), ("clock.ticks", "windows.data"), ("windows.windows", "log.data")]
    for name in COUNTERS:
        nodes[name] = {"type": "EdgeData", "config": {"action": "add", "collection": name, "key": "bolt"}}
        links.append(("one.result", f"{name}.data"))
    connections = [{"from": source, "to": target, "stream": "durable"} for source, target in links]
    return {"format": "1.0", "name": "adding", "nodes": nodes, "connections": connections}


def add_once(host):
    """Adds 1 to each counter but that of the flow."""
    until("a quorum", lambda: host.get("/cluster")["quorum"])
    host.do("POST", "/data/visits/entries", {"writes": [{"key": f"k{n}", "add": 1} for n in range(100)]})
    for name in COUNTERS:
        host.do("PATCH", f"/data/{name}/entries/nut", {"add": 1})


def size_of(host, collection):
    return host.get(f"/data/{collection}")["size"]["bytes"]


def make_member(program, root, port):
    joining = (f"cluster.listen=127.0.0.1:{free_port()}", f'cluster.join=["127.0.0.1:{port}"]')
    with first_member(program, root, port) as host, member_host(program, root, "edge-2", *joining) as peer:
        until("two hosts vote", lambda: [member["voter"] for member in host.get("/cluster")["members"]] == [True] * 2)
        for name in ("visits", *COUNTERS):
            host.do("PUT", f"/data/{name}", {"merge": "counter", "strong": name == "ledger"})
        host.do("PUT", "/data/sessions", {})
        for name in ("visits", "sessions"):
            peer.do("PUT", f"/data/{name}/entries/k0?wait_for_replicas=1", 0)
        add_once(host)
        one_share = size_of(host, "visits")
        for change in ({"put": 1}, {"delete": True}):
            host.do("POST", "/data/sessions/entries", {"writes": [{"key": f"k{n}"} | change for n in range(1, 500)]})
        until("the tombstones are collected", lambda: size_of(host, "sessions") < 5000)
    shutil.rmtree(root / "edge-2")
    kailash(program, "cluster", "recover", "--data", "edge-1", "--yes", cwd=root)
    with first_member(program, root, port) as host:
        add_once(host)
    with first_member(program, root, port) as host:
        add_once(host)
        until("the shares are folded", lambda: size_of(host, "visits") < 2.5 * one_share)
        roll_out(host, "workflow", "1", price(12))
        roll_out(host, "workflow", "2", price(11))
        roll_out(host, "flow", "1", adding_flow(), options={"observe_s": 0})
        until("the flow adds", lambda: all(values_of(host, name).get("bolt", 0) > 10 for name in COUNTERS))
        assert values_of(host, "stock")["bolt"] < TICKS - 20, "the flow may end before the kill"
    return {"ticks": TICKS, "starts": 3}


def make_device(program, root):
    with device_host(program, root, "edge.outbox_mb=1", f"edge.cloud_url=http://127.0.0.1:{free_port()}") as device:
        device.do("POST", "/pipelines", {"config": pipeline("reading", "celsius")})
        while not device.get("/status")["dropped_results"]:
            device.do("POST", "/execute/reading", {"inputs": {"celsius": "x" * 40_000}})
        run = keyed_run(device)
        return {"keyed_run": run["run_id"], "dropped": device.get("/status")["dropped_results"]}


def write_cache_file(root):
    """No command writes this file. A test in cache_ops.rs compares it with what `EdgeCache` writes."""
    verbatim = {"$bytes": b64encode(b"\x81\xa6$bytes\xa4aGk=").decode()}
    entry = {"key": "map", "value": {"$bytes": "aGk="}, "ttl_ms": 5000, "verbatim": verbatim}
    content = CACHE_FILE | {"format": "1.1", "entries": [*CACHE_FILE["entries"], entry]}
    (root / "edge-cache.json").write_bytes(json.dumps(content, ensure_ascii=False, separators=(",", ":")).encode())


def replace_by_backups(program, root, *names):
    (root / "backups").mkdir()
    for name in names:
        kailash(program, "backup", f"backups/{name}", "--data", name, cwd=root)
        shutil.rmtree(root / name)
    for log in root.glob("*.log"):
        log.unlink()


def make_recovery(program, root):
    """Fills `root`, and returns what the check expects."""
    expected = {"kind": "recovery"} | make_member(program, root, RECOVERY_PORT) | make_device(program, root)
    write_cache_file(root)
    replace_by_backups(program, root, "edge-1", "device")
    return expected


def make_restored(program, root):
    """Fills `root`, and returns what the check expects."""
    expected = {"kind": "restored"} | make_member(program, root, RESTORED_PORT)
    replace_by_backups(program, root, "edge-1")
    kailash(program, "restore", "backups/edge-1", "--data", "edge-1", cwd=root)
    shutil.rmtree(root / "backups")
    return expected
