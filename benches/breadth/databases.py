"""Jobs with SQLite and MariaDB. The latter need `mariadbd` and PyMySQL."""

import contextlib
import importlib
import importlib.util
import os
import shutil
import sqlite3
from collections.abc import Callable
from pathlib import Path

from ..suite.processes import free_port
from .bench import LIMIT_SECONDS, Bench, Skipped, expect, job
from .documents import document, node, reader, readings, writer

CREATE = "create table readings (id integer primary key, machine varchar(20), at varchar(20), celsius double)"
INSERT = "insert into readings values (:id, :machine, :at, :celsius)"
TAGGED = "insert into readings values ({{ id }}, {{ machine }}, {{ at }}, {{ celsius }})"
SQLITE = f"import sqlite3\ndb = sqlite3.connect('theirs.db')\ndb.row_factory = sqlite3.Row\nINSERT = {INSERT!r}\n"
POLL = """
last = -1
while True:
    cursor = db.cursor(); cursor.execute(f'select * from readings where id > {last} order by id limit 1000')
    rows = cursor.fetchall()
    if not rows: break
    for row in rows: emit(dict(row))
    last = rows[-1]['id']"""


def sqlite_tables(bench: Bench, size: int = 0) -> None:
    """Creates a database with `size` rows for each side."""
    for name in ("ours.db", "theirs.db"):
        with contextlib.closing(sqlite3.connect(bench.folder / name)) as database, database:
            database.execute("pragma journal_mode = wal")
            database.execute(CREATE)
            database.executemany(INSERT, readings(size))


def rows_of(file: Path) -> list[object]:
    with contextlib.closing(sqlite3.connect(file)) as database:
        return database.execute("select * from readings").fetchall()


def same_tables(bench: Bench) -> None:
    expect(rows_of(bench.folder / "ours.db") == rows_of(bench.folder / "theirs.db"), "other rows")


@job(3_000, "rows")
def sqlite_insert(bench: Bench, size: int) -> None:
    """A flow with an INSERT for each item, beside a commit for each."""
    bench.lines(readings(size))
    sqlite_tables(bench)
    bench.flow(
        document(read=reader(), store=node("SQLDatabase", "read", connection_string="sqlite:ours.db", query=TAGGED))
    )
    bench.python(SQLITE + "for item in items(): db.execute(INSERT, item); db.commit()")
    same_tables(bench)


@job(5_000, "queries")
def sqlite_select(bench: Bench, size: int) -> None:
    """A flow with a SELECT by key for each item."""
    bench.lines({"id": k} for k in range(size))
    sqlite_tables(bench, size)
    find = node(
        "SQLDatabase", "read", connection_string="sqlite:ours.db", query="select * from readings where id = {{ id }}"
    )
    bench.flow(document(read=reader(), find=find, write=writer("find.data")))
    bench.python(
        SQLITE + "for item in items(): emit(dict(db.execute('select * from readings where id = :id', item).fetchone()))"
    )
    bench.same()


@job(100_000, "rows")
def sqlite_bulk(bench: Bench, size: int) -> None:
    """A flow into SQLBulkUpsert, beside executemany."""
    bench.lines(readings(size))
    sqlite_tables(bench)
    bench.flow(
        document(
            read=reader(),
            store=node(
                "SQLBulkUpsert", "read", connection_string="sqlite:ours.db", table="readings", key_columns=["id"]
            ),
        )
    )
    bench.python(SQLITE + "db.executemany(INSERT.replace('insert', 'replace'), items()); db.commit()")
    same_tables(bench)


@job(100_000, "rows")
def sqlite_export(bench: Bench, size: int) -> None:
    """A run that writes the rows of a query to a file."""
    sqlite_tables(bench, size)
    bench.run(
        document(
            read=node("SQLDatabase", connection_string="sqlite:ours.db", query="select * from readings"),
            write=writer("read.data"),
        ),
        "write.rows_written",
    )
    bench.python(SQLITE + "for row in db.execute('select * from readings'): emit(dict(row))")
    bench.same()


def poll(bench: Bench, size: int, address: str) -> None:
    source = node(
        "SQLDatabase", connection_string=address, query="select * from readings", poll={"every": "1s", "cursor": "id"}
    )
    process = bench.endless_flow(document(new=source, write=writer("new", append=True)))
    process.wait_until(lambda: bench.text("out.jsonl").count("\n") >= size, LIMIT_SECONDS)
    bench.ours.add_so_far(process)


@job(100_000, "rows")
def sqlite_poll(bench: Bench, size: int) -> None:
    """A flow that polls a full table."""
    sqlite_tables(bench, size)
    poll(bench, size, "sqlite:ours.db")
    bench.python(SQLITE + POLL)
    bench.same()


def start_mariadb(bench: Bench) -> int:
    """Returns the port of a new server."""
    server = shutil.which("mariadbd", path=os.environ["PATH"] + ":/usr/sbin")
    if not server or not importlib.util.find_spec("pymysql"):
        raise Skipped

    port = free_port()
    (bench.folder / "mariadb").mkdir()
    files = [f"--datadir={bench.folder}/mariadb", f"--socket={bench.folder}/socket", "--innodb-log-file-size=16M"]
    access = [f"--port={port}", "--bind-address=127.0.0.1", "--skip-grant-tables", "--user=root"]
    process = bench.background(server, "--no-defaults", *files, *access)
    process.wait_until(lambda: "ready for connections" in Path(process.log).read_text())
    return port


def mariadb(bench: Bench, size: int = 0) -> tuple[str, str, Callable[[], None]]:
    """Creates a table with `size` rows for each side. Returns our address, the script's start, and their comparison."""
    login = {"host": "127.0.0.1", "port": start_mariadb(bench), "user": "root", "autocommit": True}
    cursor = bench.cleanup.enter_context(importlib.import_module("pymysql").connect(**login)).cursor()
    insert = "insert into readings values (%(id)s, %(machine)s, %(at)s, %(celsius)s)"
    for name in ("ours", "theirs"):
        for statement in (f"create database {name}", f"use {name}", CREATE):
            cursor.execute(statement)
        cursor.executemany(insert, list(readings(size)))

    def rows_in(name: str) -> object:
        cursor.execute(f"select * from {name}.readings order by id")
        return cursor.fetchall()

    def check() -> None:
        expect(rows_in("ours") == rows_in("theirs"), "other rows")

    script = f"""import pymysql
db = pymysql.connect(**{login}, database='theirs', cursorclass=pymysql.cursors.DictCursor)
INSERT = {insert!r}
"""
    return f"mysql://root@127.0.0.1:{login['port']}/ours", script, check


@job(3_000, "rows")
def mariadb_insert(bench: Bench, size: int) -> None:
    """A flow with an INSERT for each item, beside PyMySQL."""
    address, script, check = mariadb(bench)
    bench.lines(readings(size))
    bench.flow(document(read=reader(), store=node("SQLDatabase", "read", connection_string=address, query=TAGGED)))
    bench.python(script + "for item in items(): db.cursor().execute(INSERT, item)", needs_packages=True)
    check()


@job(50_000, "rows")
def mariadb_bulk(bench: Bench, size: int) -> None:
    """A flow into SQLBulkUpsert, beside PyMySQL."""
    address, script, check = mariadb(bench)
    bench.lines(readings(size))
    bench.flow(
        document(
            read=reader(),
            store=node("SQLBulkUpsert", "read", connection_string=address, table="readings", key_columns=["id"]),
        )
    )
    bench.python(
        script + "db.cursor().executemany(INSERT.replace('insert', 'replace'), list(items()))", needs_packages=True
    )
    check()


@job(50_000, "rows")
def mariadb_poll(bench: Bench, size: int) -> None:
    """A flow that polls a full table, beside PyMySQL."""
    address, script, _ = mariadb(bench, size)
    poll(bench, size, address)
    bench.python(script + POLL, needs_packages=True)
    bench.same()
