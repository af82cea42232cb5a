"""The data set `control-0.2`: a poll, a state machine, a timer by key, held values, and a link that was sent."""

import json
import sqlite3
import subprocess
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from kx import Host, clean_environment, kailash, logged, same, until

ROWS = 40
BY_KEY = {"key": "id % 2", "time": "1767225600 + 3600 * id"}
STEPS = [
    {"from": "cold", "to": "warm", "when": "id > 4", "set": {"starts": "values.starts + 1"}},
    {"from": "warm", "to": "cold", "after": "25h"},
]
ENERGY = {"energy": {"op": "integral", "field": "id", "unit": "1h"}}
STATEFUL = {
    "steps": ("StateMachine", "transitions", {"transitions": STEPS, "values": {"starts": 0}, "idle": "1h"}),
    "timers": ("State", "states", {"initial": 0, "update": "state + 1", "set_timer": "'27h' if id < 3 else none"}),
    "shifts": ("Window", "windows", {"calendar": ["06:00", "22:00"], "idle": "1h", "metrics": ENERGY}),
}
FLOW_ARGUMENTS = ["flow", "run", "flow.json", "--keep", "../links"]
PUBLIC_URL = "https://gateway.example"
HOST_ARGUMENTS = ["--data", "data", "--set", f"http.public_url={PUBLIC_URL}", "--set", "journal.keep_days=36500"]


def write_flow(work: Path) -> None:
    poll = {"every": 0.1, "cursor": "id", "overlap": 3, "page_size": 8}
    query = {"connection_string": "sqlite:rows.db", "query": "select id from numbers", "poll": poll}
    nodes: dict[str, Any] = {"rows": {"type": "SQLDatabase", "config": query}}
    for name, (kind, output, config) in STATEFUL.items():
        nodes[name] = {"type": kind, "from": "rows", "config": BY_KEY | config}
        nodes[f"log-{name}"] = {"type": "JSONLinesLog", "from": f"{name}.{output}", "config": {"folder": name}}

    work.mkdir(parents=True, exist_ok=True)
    (work / "flow.json").write_text(json.dumps({"format": "2.0", "name": "control", "nodes": nodes}, indent=1))


def insert_up_to(work: Path, last: int) -> None:
    with closing(sqlite3.connect(work / "rows.db")) as database, database:
        database.execute("create table if not exists numbers (id integer primary key)")
        database.executemany("insert or ignore into numbers values (?)", [(n,) for n in range(1, last + 1)])


def results(work: Path) -> dict[str, list[Any]]:
    return {name: logged(work / name) for name in STATEFUL}


def run_until(program: str, work: Path, counts: dict[str, int]) -> None:
    """Runs the flow until each log has its count of items, and kills it."""
    flow = subprocess.Popen([program, *FLOW_ARGUMENTS, "--quiet"], cwd=work, env=clean_environment())
    try:
        until(f"the logs have {counts} items", lambda: all(len(logged(work / log)) >= counts[log] for log in counts))
    finally:
        flow.kill()
        flow.wait()


def send_link(program: str, root: Path) -> str:
    """Leaves a run that waits for an answer. Returns the path of its link."""
    messages = []

    class Chat(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(self.rfile.read(int(self.headers["content-length"])).decode())
            self.send_response(204)
            self.end_headers()

    chat = HTTPServer(("127.0.0.1", 0), Chat)
    threading.Thread(target=chat.handle_request, daemon=True).start()
    message = {"url": f"http://127.0.0.1:{chat.server_port}", "method": "POST", "body": "{{ page }}"}
    nodes = {
        "link": {"type": "SignalLink", "config": {"signal_name": "go", "question": "Go?", "expires": "36000d"}},
        "tell": {"type": "HTTPRequest", "from": {"page": "link"}, "config": message},
        "wait": {"type": "SignalWait", "from": "tell.response", "config": {"signal_name": "go"}},
    }

    with chat, Host(program, root, *HOST_ARGUMENTS) as host:
        host.do("PUT", "/workflows/ask", {"format": "2.0", "name": "ask", "nodes": nodes})
        host.until(host.do("POST", "/workflows/ask/execute", {"mode": "async"})["run_id"], "suspended")
    return messages[0].removeprefix(PUBLIC_URL)


def make_control(program: str, root: Path) -> dict[str, Any]:
    whole = root.parent / "without-a-crash" / "work"
    write_flow(whole)
    insert_up_to(whole, ROWS)
    run_until(program, whole, {"steps": 6, "timers": ROWS + 2, "shifts": 6})

    work = root / "work"
    write_flow(work)
    insert_up_to(work, ROWS // 2)
    run_until(program, work, {"steps": 2, "timers": ROWS // 2, "shifts": 2})
    # This moves the commit log into the ledgers, as in the other sets.
    kailash(program, *FLOW_ARGUMENTS, "--dry-run", cwd=work)
    insert_up_to(work, ROWS)

    return {"kind": "control", "results": results(whole), "link": send_link(program, root)}


def check_control(program: str, root: Path, wanted: dict[str, Any]) -> str:
    work = root / "work"
    run_until(program, work, {name: len(items) for name, items in wanted["results"].items()})
    same(results(work), wanted["results"], "the results, compared with a flow without a crash")

    run = wanted["link"].removeprefix("/answers/").partition("?")[0]
    with Host(program, root, *HOST_ARGUMENTS) as host:
        same(host.ask("POST", wanted["link"] + "&answer=Approve")[0], 200, "the status of the answer")
        host.until(run, "completed")
    return "a poll, a state machine, timers and held values in the middle of their rows, and a link that was sent"
