"""Checks the data set of a recovered member and a device, both restored from backups."""

from check_devices import device_host, host_with, stop
from check_functions import wait_for_rollout
from kx import kailash, logged, same, until

COUNTERS = ("stock", "ledger")


def member_host(program, root, name, *settings):
    return host_with(program, root, name, f"identity.id={name}", "host.folder=work", *settings)


def first_member(program, root):
    return member_host(program, root, "edge-1", "cluster.listen=127.0.0.1:28511", "cluster.bootstrap_wait_ms=0")


def values_of(host, collection):
    return {entry["key"]: entry["value"] for entry in host.get(f"/data/{collection}/entries")["entries"]}


def keyed_run(device):
    return device.do("POST", "/execute/reading", {"inputs": {"celsius": 4}}, headers={"idempotency-key": "first"})


def recovery(program, root, wanted):
    ticks = wanted["ticks"]
    for name in ("edge-1", "device"):
        kailash(program, "restore", f"backups/{name}", "--data", name, cwd=root)
    kailash(program, "cluster", "recover", "--data", "edge-1", "--yes", cwd=root)
    with first_member(program, root) as host:
        same(host.get("/flows/adding")["status"], "stopped", "the restored flow that adds")
        host.do("POST", "/flows/adding/restart", {})
        until("the flow has ended", lambda: host.get("/flows/adding")["status"] == "ended")
        for name in COUNTERS:
            same(values_of(host, name), {"bolt": ticks, "nut": wanted["starts"]}, f"the counters of `{name}`")
        windows = logged(root / "work/windows")
        same([item["tick"] for window in windows for item in window["items"]], list(range(1, ticks + 1)), "Window")
        same(list(values_of(host, "sessions")), ["k0"], "the entries beside the deleted ones")
        same(list(values_of(host, "visits").values()), [wanted["starts"]] * 100, "the folded counters")
        wait_for_rollout(host, "workflow/price", "completed")
        same(host.get("/rollouts/workflow/price"), {"unproven": True}, "the version without calls")
        stop(root, host)
    with device_host(program, root, "journal.keep_days=36500") as device:
        same(device.get("/status")["dropped_results"], wanted["dropped"], "the count of dropped results")
        same(keyed_run(device)["run_id"], wanted["keyed_run"], "the run of an idempotency key")
        stop(root, device)
    return f"backups of a device, and of a recovered member whose flow adds {ticks} items once each"


KINDS = {"recovery": recovery}
