"""Checks the data set of a run's documents and signal keys, of polls, of an interrupted writer and of a new reader."""

import csv
import json
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from kx import Host, Redis, free_port, same, until

SIGNAL_KEY = {"idempotency-key": "first"}


def insert(root: Path, orders: dict[int, str]) -> None:
    with closing(sqlite3.connect(root / "orders.db")) as database, database:
        database.execute("create table if not exists orders (id integer primary key, site text)")
        database.executemany("insert into orders values (?, ?)", orders.items())


def rows(root: Path, folder: str) -> list[dict[str, str]]:
    path = root / folder / "rows.csv"
    if not path.exists():
        return []
    return list(csv.DictReader(path.read_text().split("\n")[:-1]))


def ids(root: Path, folder: str) -> list[str]:
    return [row["id"] for row in rows(root, folder)]


@contextmanager
def host_with_service(program: str, root: Path, tickets: list[str], redis_port: int) -> Iterator[Host]:
    """Runs the host, and a web service that always sends `tickets`. Kills the host at the end."""

    class Service(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("content-type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps([{"id": ticket} for ticket in tickets]).encode())

        def log_message(self, *_: Any) -> None:
            pass

    service = HTTPServer(("127.0.0.1", 0), Service)
    threading.Thread(target=service.serve_forever, daemon=True).start()

    settings = [f"vars.service=http://127.0.0.1:{service.server_port}", f"vars.redis=redis://127.0.0.1:{redis_port}"]
    options = [f"--set={setting}" for setting in [*settings, "journal.keep_days=36500"]]
    try:
        with Host(program, root, "--data", "data", *options) as host:
            yield host
    finally:
        service.shutdown()
        service.server_close()


def check_run(host: Host, run: str) -> None:
    signal = f"/runs/{run}/signal"
    host.do("POST", signal, {"name": "count", "value": 1}, headers=SIGNAL_KEY)
    host.do("POST", signal, {"name": "count", "value": 5}, headers=SIGNAL_KEY, wanted=(409,))
    host.do("POST", signal, {"name": "count", "value": 2})
    same(host.until(run, "completed")["outputs"], {"inner": {"counts": [1, 2]}}, "the outputs of the run")


def check_rows(root: Path, folder: str, wanted: list[str]) -> None:
    until(f"the last row of {folder}", lambda: wanted[-1] in ids(root, folder))
    same(ids(root, folder), wanted, f"the rows of {folder}")


def defaults(program: str, root: Path, wanted: dict[str, Any]) -> str:
    # Order 5 is committed late.
    insert(root, {5: "north", 9: "south"})

    with Redis(root) as redis:
        port = free_port()
        redis.ask("config", "set", "bind", "127.0.0.1")
        redis.ask("config", "set", "port", str(port))

        # A reader of 0.2.0 with the same name has taken the first entry, and the stored reader must not succeed it.
        redis.ask("xadd", "invoices", "1-1", "article", "rope")
        redis.ask("xgroup", "create", "invoices", "kailash", "0")
        redis.ask("xreadgroup", "group", "kailash", "invoices", "noack", "streams", "invoices", ">")
        redis.ask("xadd", "invoices", "2-1", "article", "hook")

        with host_with_service(program, root, wanted["tickets"], port) as host:
            check_run(host, wanted["run"])
            for folder, written in wanted["written"].items():
                check_rows(root, folder, written)

    same(rows(root, "south")[1]["at"], rows(root, "north")[1]["at"], "the time of the interrupted batch")
    return "a run has its documents and signal keys, 2 polls and an interrupted writer continue, and a reader is new"


KINDS = {"defaults": defaults}
