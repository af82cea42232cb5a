"""Jobs that send and answer HTTP requests."""

from ..suite.processes import free_port
from .bench import Bench, client, expect, job
from .documents import JOURNAL, document, node, reader, readings, writer


@job(3_000, "requests")
def http_out(bench: Bench, size: int) -> None:
    """A flow that posts each item, beside http.client on one connection."""
    bench.lines(readings(size))
    _, port = bench.server("def answer(body): return {'stored': body['id']}")
    post = node("HTTPRequest", "read", url=f"http://127.0.0.1:{port}/", method="POST", body="{{ item }}")
    bench.flow(document(read=reader(), post=post, write=writer("post.response.content")))
    bench.python(f"""
        import http.client
        connection = http.client.HTTPConnection('127.0.0.1', {port})
        for item in items():
            connection.request('POST', '/', json.dumps(item).encode()); emit(json.load(connection.getresponse()))""")
    bench.same()


@job(3_000, "requests")
def http_get(bench: Bench, size: int) -> None:
    """A flow with a request that only reads for each item, beside http.client on one connection."""
    bench.lines(readings(size))
    _, port = bench.server("def answer(path): return {'path': path}")
    get = node("HTTPRequest", "read", url=f"http://127.0.0.1:{port}/" + "{{ id }}", read_only=True)
    bench.flow(document(read=reader(), get=get, write=writer("get.response.content")))
    bench.python(f"""
        import http.client
        connection = http.client.HTTPConnection('127.0.0.1', {port})
        for item in items():
            connection.request('GET', '/%d' % item['id']); emit(json.load(connection.getresponse()))""")
    bench.same()


@job(3_000, "requests")
def http_in(bench: Bench, size: int) -> None:
    """HTTPRequests, an expression and HTTPReply with links in memory and one caller, beside http.server."""
    port = free_port()
    flow = document(
        ask=node("HTTPRequests", listen=f"127.0.0.1:{port}"),
        sum=node("Expression", "ask", expression="{'sum': item.body|sum}"),
        reply=node("HTTPReply", "sum"),
    ) | {"links": "reliable"}
    process = bench.endless_flow(flow)
    process.wait_for_port(port)
    ours = process, port
    for used, (process, port) in (
        (bench.ours, ours),
        (bench.theirs, bench.server("def answer(body): return {'sum': sum(body)}")),
    ):
        with used.timing(process), client(port) as call:
            expect(all(call("POST", "/", [k, 1]) == {"sum": k + 1} for k in range(size)), "another sum")


@job(100_000, "rows")
def api_tables(bench: Bench, size: int) -> None:
    """Runs over the HTTP API that filter 1,000 rows each, beside http.server with a commit for each."""
    rows = list(readings(1000))
    hot = [row for row in rows if row["celsius"] > 50]
    bench.write(
        "workflows/job.json",
        document(hot=node("Filter", condition="celsius > 50"))
        | {"inputs": {"rows": {"to": "hot.data"}}, "outputs": {"hot": "hot.filtered_data"}},
    )
    answer = """
def answer(body):
    rows = step(body)['inputs']['rows']
    return {'outputs': step({'hot': [row for row in rows if row['celsius'] > 50]})}"""
    for used, (process, port) in (
        (bench.ours, bench.host("--workflows", "workflows")),
        (bench.theirs, bench.server(JOURNAL + answer)),
    ):
        with used.timing(process), client(port) as call:
            for _ in range(size // 1000):
                expect(
                    call("POST", "/workflows/job/execute", {"inputs": {"rows": rows}})["outputs"] == {"hot": hot},
                    "other rows",
                )
