"""Jobs that operate a host."""

import os
import time

from .bench import Bench, client, expect, job
from .documents import JOURNAL, document, node, readings


@job(10_000, "runs")
def backup(bench: Bench, size: int) -> None:
    """`kailash backup` of a host with stored runs of 2 kB, beside copying and syncing its files."""
    bench.write(
        "workflows/job.json",
        document(echo=node("Expression", expression="text")) | {"inputs": {"text": {"to": "echo.text"}}},
    )
    process, port = bench.host("--workflows", "workflows")
    with client(port) as call:
        for _ in range(size):
            call("POST", "/workflows/job/execute", {"inputs": {"text": os.urandom(1000).hex()}, "mode": "async"})
    with bench.ours.timing(process):
        bench.kailash("backup", "ours")
    bench.python("""
        import os, shutil
        def copy(source, target):
            if os.path.isfile(source): shutil.copy2(source, target); os.fsync(os.open(target, os.O_RDONLY))
        shutil.copytree('kailash-data', 'theirs', copy_function=copy)""")
    bench.kailash("restore", "ours", "--data", "restored", timed=False)
    expect(
        sum(file.stat().st_size for file in (bench.folder / "restored").rglob("*")) > 1000 * size,
        "the backup is too small",
    )


@job(300, "documents")
def apply(bench: Bench, size: int) -> None:
    """`kailash apply` of new workflows, with the host's time, beside http.server with a commit for each."""
    for k in range(size):
        steps = {f"s{s}": node("Expression", {"x": f"s{s - 1}"}, expression=f"x + {k}") for s in range(1, 5)}
        bench.write(
            f"plant/w{k}.json",
            document(s0=node("Expression", expression="1"), **steps) | {"name": f"w{k}", "outputs": {"x": "s4.result"}},
        )
    process, port = bench.host()
    with bench.ours.timing(process):
        bench.kailash("apply", "plant")
    with client(port) as call:
        expect(call("POST", f"/workflows/w{size - 1}/execute", {})["outputs"] == {"x": 4 * size - 3}, "another result")
    process, port = bench.server(JOURNAL + "answer = step")
    with bench.theirs.timing(process):
        bench.python(f"""
            import glob, http.client
            connection = http.client.HTTPConnection('127.0.0.1', {port})
            for name in glob.glob('plant/*'):
                connection.request('POST', '/', open(name, 'rb').read()); json.load(connection.getresponse())""")


@job(500, "nodes")
def flow_status(bench: Bench, size: int) -> None:
    """Five calls of `kailash flow status`, with the host's time, beside as many rows from http.server."""
    bench.lines(readings(10))
    filters = {f"f{k}": node("Filter", "read", condition=f"id > {k}") for k in range(size)}
    process, _ = bench.host()
    bench.kailash(
        "flow",
        "deploy",
        bench.write("job.json", document(read=node("JSONLinesReader", file_path="in.jsonl", follow=True), **filters)),
        timed=False,
    )
    process.wait_until(lambda: f"f{size - 1}" in bench.kailash("flow", "status", "job", timed=False))
    # The host must have passed the items on, or that work would count.
    time.sleep(1)
    with bench.ours.timing(process):
        expect(all(f"f{size - 1}" in bench.kailash("flow", "status", "job") for _ in range(5)), "a node is missing")
    process, port = bench.server(f"def answer(_): return [dict.fromkeys('abcdefghij', k) for k in range({size})]")
    with bench.theirs.timing(process):
        for _ in range(5):
            bench.python(
                f"""
                import urllib.request
                for row in json.load(urllib.request.urlopen('http://127.0.0.1:{port}')): print(*row.values())"""
            )
