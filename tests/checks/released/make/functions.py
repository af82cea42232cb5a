"""The data set of rollouts, functions and stored schedules, for release_0_2.py."""

import json

from check_functions import contents_of, expect_answers, functions_host, wait_for_rollout
from kx import kailash, until

# No command writes this file. A test in tests/integration/functions/cache_ops.rs loads it.
CACHE_FILE = {"format": "1.0", "saved_at": "1970-01-01T00:01:00Z", "entries": [
    {"key": "short", "value": None, "ttl_ms": 5000},
    {"key": "reading", "value": {"celsius": [4.5, -2, True, "ü"]}, "ttl_ms": 300_000},
    {"key": "frame", "value": {"$bytes": "AP8="}, "ttl_ms": 300_000},
]}
HANDLER = 'import os\n\n\ndef handler(name):\n    return os.environ["GREETING"] + " " + name + "{mark}"\n'


def price(euros):
    nodes = {"price": {"type": "Expression", "config": {"expression": f"quantity * {euros}"}}}
    return {"format": "1.1", "name": "price", "nodes": nodes, "inputs": {"quantity": {"to": "price.quantity"}}, "outputs": {"euros": "price.result"}}


def labels(origin):
    """A flow that writes `origin` and its parameter `suffix` at each tick."""
    nodes = {
        "clock": {"type": "Timer", "config": {"every": 0.1}},
        "label": {"type": "Expression", "config": {"expression": f"'{origin}' + suffix"}},
        "log": {"type": "JSONLinesLog", "config": {"folder": "labels"}},
    }
    return {"format": "1.0", "name": "labels", "nodes": nodes,
            "connections": [{"from": "clock.ticks", "to": "label.item", "stream": True}, {"from": "label.result", "to": "log.data", "stream": True}]}


def roll_out(host, kind, version, document, **more):
    host.do("POST", "/rollouts", {"kind": kind, "name": document["name"], "version": version, "document": document} | more)
    wait_for_rollout(host, f"{kind}/{document['name']}", "completed")


def deploy(program, root, host, version, greeting, mark):
    source = root / "greet.py"
    source.write_text(HANDLER.format(mark=mark))
    kailash(program, "fn", "deploy", source.name, "--version", version, "--env", f"GREETING={greeting}", "--memory-mb", 96, "--timeout", 45,
            "--url", f"http://127.0.0.1:{host.port}", cwd=root)
    source.unlink()


def store_schedules(host):
    """None of them is due before the year 2999."""
    order = {"workflow": "price", "input": {"quantity": 2}}
    host.do("PUT", "/schedules/done", order | {"every_s": 3600, "max_runs": 1})
    host.do("PUT", "/schedules/waiting", order | {"cron": "0 30 6 1 1 * 2999", "timezone": "Europe/Vienna", "retry": {"max_attempts": 2}})
    host.do("PUT", "/schedules/paused", {"function": "greet", "input": ["Ada"], "at": "2999-01-01T00:00:00Z"})
    host.do("POST", "/schedules/paused/pause")
    until("the schedule has run", lambda: host.get("/schedules/done")["state"] == "completed")


def make_functions(program, root):
    """Fills `root`, and returns what the check expects."""
    served, undone = (55, "hello Ada!", "rollout-2"), (60, "hi Ada.", "own-1")
    (root / "edge-cache.json").write_text(json.dumps(CACHE_FILE, ensure_ascii=False, separators=(",", ":")), encoding="utf-8")
    with functions_host(program, root) as host:
        roll_out(host, "workflow", "1", price(12))
        deploy(program, root, host, "1", "hi", ".")
        host.do("PUT", "/workflows/labels", labels("own"))
        host.do("PUT", "/flows/labels", {"parameters": {"label": {"suffix": "-1"}}})
        expect_answers(host, root, *undone)

        roll_out(host, "workflow", "2", price(11), selector={"replicas": 1}, options={"strategy": "canary", "observe_s": 0, "max_latency_ratio": 3})
        deploy(program, root, host, "2", "hello", "!")
        roll_out(host, "flow", "1", labels("rollout"), parameters={"label": {"suffix": "-2"}}, options={"strategy": "blue_green"})
        store_schedules(host)
        host.do("PUT", f"/fleet/{host.get('/fleet')['hosts'][0]['id']}/drain")
        expect_answers(host, root, *served)
        contents = contents_of(host)

    assert {rollout["name"]: rollout["previous"] for rollout in contents["rollouts"]} == {"price": "1", "greet": "1", "labels": None}, contents
    assert [schedule["state"] for schedule in contents["schedules"]] == ["completed", "paused", "waiting"], contents
    assert contents["draining"] and all((root / "data" / name).is_dir() for name in ("rollouts", "schedules", "artifacts"))
    return {"kind": "functions", "contents": contents, "served": served, "undone": undone}
