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


KINDS = {"placed": placed, "keyed_host": keyed_host, "rotated_readers": rotated_readers, "stages": stages, "signature": signature}
