"""Jobs that start the program."""

import json

from .bench import Bench, expect, job
from .documents import document, node, reader, readings, writer

ANSWER = document(answer=node("Expression", expression="3 * 14"))


@job(10, "starts")
def start_run(bench: Bench, size: int) -> None:
    """`kailash run` of one expression."""
    for _ in range(size):
        expect(bench.run(ANSWER, "answer.result") == json.loads(bench.python("print(3 * 14)")), "another answer")


@job(10, "starts")
def start_validate(bench: Bench, size: int) -> None:
    """`kailash validate` of three nodes, beside reading the document."""
    bench.write(
        "job.json", document(read=reader(), hot=node("Filter", "read", condition="celsius > 50"), write=writer("hot"))
    )
    bench.lines([])
    for _ in range(size):
        bench.kailash("validate", "job.json")
        bench.python("assert all('type' in node for node in json.load(open('job.json'))['nodes'].values())")


@job(10, "starts")
def start_help(bench: Bench, size: int) -> None:
    """`kailash --help`, beside argparse."""
    for _ in range(size):
        expect("Usage" in bench.kailash("--help"), "no help")
        bench.python("import argparse; argparse.ArgumentParser().print_help()")


@job(10, "starts")
def start_flow(bench: Bench, size: int) -> None:
    """`kailash flow run` with one item."""
    bench.lines(readings(1))
    for _ in range(size):
        bench.flow(document(read=reader(), write=writer("read")))
        bench.python("for item in items(): emit(item)")
        bench.same()


@job(10, "starts")
def start_host(bench: Bench, size: int) -> None:
    """`kailash serve` until it is ready, beside http.server."""
    for number in range(size):
        for used, (process, _) in (
            (bench.ours, bench.host("--data", f"data{number}")),
            (bench.theirs, bench.server("def answer(_): return 1")),
        ):
            used.add_so_far(process)
            process.child.kill()
