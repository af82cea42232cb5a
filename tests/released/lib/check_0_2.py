"""How the data sets of make/release_0_2.py are checked."""

import json

from contextlib import ExitStack

from kx import Host, complaints, damage, kailash, logged, need, same, until


def keyed_host(program, root, wanted):
    keys, runs = wanted["keys"], wanted["runs"]

    def bearer(name):
        return {"authorization": f"Bearer {keys[name]['token']}"}

    listed = json.loads(kailash(program, "keys", "--data", "data", "list", "--json", cwd=root).stdout)
    same({key["name"]: key for key in listed}, {name: {field: key[field] for field in key if field != "token"} for name, key in keys.items()}, "keys")
    with Host(program, root, "--config", "host.toml") as host:
        need(host.ask("GET", "/runs")[0] == 401, "a caller on loopback needs no key any more")
        host.key = keys["admin"]["token"]
        greeted = host.do("POST", "/workflows/greeting/execute", {"inputs": {"who": "Eve"}}, headers=bearer("shop"))
        same(greeted["outputs"], {"say": {"text": "hello Eve"}}, "the document with `inputs`")
        status = host.ask("POST", "/workflows/broken/execute", {"mode": "async"}, bearer("shop"))[0]
        need(status in (403, 404), f"the key `shop` runs a workflow that it may not: {status}")
        same(host.run(runs["greeting"]), {"outputs": {"say": {"text": "hello Ada"}}, "started_by": {"key": keys["shop"]["id"]}}, "the run of `shop`")
        need("hello" not in json.dumps(host.get(f"/status/{runs['greeting']}", headers=bearer("blind"))), "the key `blind` sees outputs")
        same(host.run(runs["broken"])["errors"][0], {"node": "read", "code": "io.not_found"}, "the failed node of a stream")

        host.do("POST", f"/runs/{runs['cached']}/signal", {"name": "go", "value": "k"})
        same(host.until(runs["cached"], "completed")["outputs"]["get"]["value"], 42, "what the run had cached")
        need(host.run(runs["blocked"]).get("quarantined"), "the crashes of a run are forgotten")
        host.do("POST", f"/runs/{runs['blocked']}/resume")
        same(host.until(runs["blocked"], "completed")["outputs"], {"read": {"text": "at last"}}, "the quarantined run")
        host.stop()
        need("cannot read" not in host.told(), f"the host cannot read a file: {host.told()[-500:]}")
        need(not damage(root) and not complaints(host.told()), f"damage: {damage(root)} {complaints(host.told())[:3]}")
    audit = [json.loads(line) for line in kailash(program, "audit", "--data", "data", "--json", cwd=root).stdout.splitlines()]
    for entry in wanted["audit"]:
        need(any(entry.items() <= found.items() for found in audit), f"the audit log lacks {entry}")
    return f"{len(keys)} keys, {len(runs)} runs, {len(wanted['audit'])} audit entries"


def signature(program, root, wanted):
    runs = wanted["runs"]
    shown = kailash(program, "runs", "--journal", "data/journal", "show", runs["failed"], "--json", cwd=root)
    same(json.loads(shown.stdout)["nodes"], wanted["timeline"], "the times and inputs of the failed run")
    with Host(program, root, "--config", "host.toml") as host:
        host.do("POST", f"/runs/{runs['suspended']}/signal", {"name": "go", "value": 3})
        outputs = host.until(runs["suspended"], "completed")["outputs"]
        need(outputs == {"total": 36}, f"the declared outputs are {outputs}")
        host.stop()
        need(not damage(root) and not complaints(host.told()), f"damage: {damage(root)} {complaints(host.told())[:3]}")
    return f"{len(runs)} runs with declared outputs"


def finish_flow(program, root):
    done = kailash(program, "flow", "run", "flow.json", "--keep", "../links", "--json", cwd=root / "work", patience=120)
    need(not damage(root) and not complaints(done.stderr), f"damage: {damage(root)} {complaints(done.stderr)[:3]}")
    result = json.loads(done.stdout)
    same(result["status"], "ended", "the flow")
    return result["results"]


def rotated_readers(program, root, wanted):
    work = root / "work"
    for name, content in wanted["new"].items():
        (work / f"in.{name}").rename(work / f"in.{name}.1")
        (work / f"in.{name}").write_text(content)
    finish_flow(program, root)
    for name in wanted["new"]:
        same(logged(work / name), list(range(wanted["rows"])), f"the rows of in.{name}")
    return f"{len(wanted['new'])} readers, {wanted['rows']} rows each across a rotation"


def stages(program, root, wanted):
    work, ticks, size = root / "work", list(range(1, wanted["ticks"] + 1)), wanted["size"]
    results = finish_flow(program, root)
    same(sorted(logged(work / "once")), list(range(wanted["keys"])), "distinct")
    same(sorted(item["tick"] for item in logged(work / "delay")), ticks, "Delay")
    windows = [[window["index"], [item["tick"] for item in window["items"]]] for window in logged(work / "windows")]
    same(windows, [[at // size, ticks[at:at + size]] for at in range(0, len(ticks), size)], "Window")
    same(results["total"]["result"], [{"sum": sum(ticks), "count": len(ticks)}], "Aggregate")
    return f"distinct, Delay, Window and Aggregate over {len(ticks)} ticks"


def placing_hosts(program, root, stack, numbers=(1, 2, 3), is_new=False):
    """Starts these members of a cluster of three, at fixed addresses: two of them could not both announce a new one."""
    peers, hosts = {number: f"127.0.0.1:{28490 + number}" for number in numbers}, []
    for number in numbers:
        settings = [f"cluster.listen={peers[number]}", f"identity.id=edge-{number}", "placement.rebalance=false", "host.folder=work"]
        if number > 1 or not is_new:
            settings.append(f"cluster.join={json.dumps([peer for other, peer in peers.items() if other != number])}")
        arguments = [word for setting in settings for word in ("--set", setting)]
        hosts.append(stack.enter_context(Host(program, root, "--data", f"edge-{number}", *arguments, log=f"edge-{number}.log", ready=False)))
    for host in hosts:
        host.ready()
    return hosts


def placed(program, root, wanted):
    ticks = wanted["ticks"]
    with ExitStack() as stack:
        # Without the owner of the counter, only the copy of its standby leads to the right counts.
        hosts = placing_hosts(program, root, stack, (1, 2))

        def flow():
            status, state = hosts[0].ask("GET", "/flows/counter")
            return state if status == 200 else {}

        until("the placed flow has ended", lambda: flow().get("status") == "ended", 120)
        same(flow()["hosts"], {"count": "edge-2"}, "the host of the counter")
        same(hosts[0].get(f"/migrations/{wanted['migration']}"), {"phase": "completed", "target": "edge-3"}, "the migration")
        need(not damage(root), f"damage: {damage(root)}")
    same([[item["tick"], item["count"]] for item in logged(root / "work/counts")], [[n, n] for n in range(1, ticks + 1)], "the counts")
    return f"a placed flow of {ticks} ticks, resumed on a standby"


def data_host(program, root, number, is_founder=False):
    """Starts one of two members, at a fixed address."""
    settings = [f"cluster.listen=127.0.0.1:{28500 + number}", f"identity.id=edge-{number}", f"artifacts.part_expiry_s={100 * 365 * 86400}"]
    settings.append("cluster.bootstrap_wait_ms=0" if is_founder else f'cluster.join=["127.0.0.1:{28503 - number}"]')
    return Host(program, root, "--data", f"edge-{number}", *[word for setting in settings for word in ("--set", setting)], log=f"edge-{number}.log")


def replicas_of(host):
    """The definition, the entries and the conflicts of each collection that needs no majority."""
    collections = [status for status in host.get("/data")["collections"] if not status["spec"]["strong"]]
    return {
        status["name"]: {field: status[field] for field in ("spec", "home", "replicas")}
        | {kind: host.get(f"/data/{status['name']}/{kind}")[kind] for kind in ("entries", "conflicts")}
        for status in collections
    }


def converge(hosts, names):
    def digests(name):
        return {host.get(f"/data/{name}?digest=true").get("digest") for host in hosts}

    for name in names:
        until(f"the replicas of `{name}` are equal", lambda: len(found := digests(name)) == 1 and None not in found)


def run_model(host, model, **inputs):
    """Returns the outputs of one `EdgeModel` node."""
    workflow = {"format": "1.0", "name": "model", "nodes": {"model": {"type": "EdgeModel", "config": {"model": model} | inputs}}, "connections": []}
    run = host.do("POST", "/execute", {"workflow": workflow})
    need(run["status"] == "completed", f"the model: {run}")
    return run["outputs"]["model"]


def artifact_command(program, root, host, *arguments):
    return json.loads(kailash(program, "artifact", *arguments, "--url", f"http://127.0.0.1:{host.port}", "--json", cwd=root).stdout)


def upload_piece(host, upload, index):
    """Sends one of the JSON texts that make up an artifact, and returns the status."""
    sizes = [len(json.dumps(piece)) for piece in upload["pieces"]]
    span = f"bytes {sum(sizes[:index])}-{sum(sizes[:index + 1]) - 1}/{sum(sizes)}"
    return host.ask("PUT", f"/artifacts/{upload['hash']}", upload["pieces"][index], {"content-range": span})[0]


def check_artifacts(program, root, host, wanted):
    artifact_command(program, root, host, "get", wanted["hash"], "work/copy", "--trust", wanted["signer"])
    copy = root / "work/copy"
    files = {str(file.relative_to(copy)): file.read_text() for file in copy.rglob("*") if file.is_file()}
    need(files == wanted["files"], f"the signed data set has other files or contents: {sorted(files)}")
    same(upload_piece(host, wanted["upload"], 1), 201, "the status after the rest of the unfinished upload")


def edge_data(program, root, wanted):
    replicas = wanted["replicas"]

    def stop(*hosts):
        for host in hosts:
            host.stop()
            need(not damage(root) and not complaints(host.told()), f"damage: {damage(root)} {complaints(host.told())[:3]}")

    # Each host is alone first, so that its peer cannot supply what it fails to read.
    for number in (1, 2):
        with data_host(program, root, number) as host:
            same(replicas_of(host), replicas[f"edge-{number}"], f"the replicas of edge-{number}")
            same(run_model(host, wanted["model"], operation="query", order_by=["id"])["records"], wanted["records"], "the records of the model")
            stop(host)
    with data_host(program, root, 1) as one, data_host(program, root, 2) as two:
        converge([one, two], replicas["edge-1"])
        same(replicas_of(two), replicas["edge-1"], "edge-2 with the writes that were pending")
        until("a majority", lambda: two.get("/cluster")["quorum"])
        same(two.get("/data/invoices/entries?consistency=strong")["entries"], wanted["strong"], "the strong entries")
        check_artifacts(program, root, one, wanted["artifacts"])

        one.do("PATCH", "/data/stock/entries/bolt", {"add": 1})
        two.do("POST", "/data/products/conflicts/bolt", {"keep": "edge-1"})
        converge([one, two], ["stock", "products"])
        same(two.get("/data/stock/entries/bolt")["value"], wanted["bolts"] + 1, "the counter after an addition")
        same(one.get("/data/products/entries/bolt"), {"value": "edge-1", "has_conflict": False}, "the settled conflict")
        stop(one, two)
    conflicts = sum(len(replica["conflicts"]) for replica in replicas["edge-1"].values())
    return f"{len(replicas['edge-1'])} collections on two hosts with {conflicts} conflicts, strong entries, artifacts and a model"


KINDS = {"edge_data": edge_data, "placed": placed, "keyed_host": keyed_host, "rotated_readers": rotated_readers, "stages": stages, "signature": signature}
