"""How the data set of rollouts, functions and stored schedules is checked."""

from check_devices import stop, without
from kx import Host, logged, same, until


def functions_host(program, root):
    return Host(program, root, "--data", "data", "--dir", "work", "--set", "journal.keep_days=36500", "--set", "runs.slow_start_s=0")


def contents_of(host):
    """All that the host shows, except the counts that a restart resets."""
    counts = {"calls", "errors", "p95_ms", "cold_starts", "avg_latency_ms"}
    return {
        "rollouts": [rollout | {"hosts": without(counts, rollout["hosts"])} for rollout in host.get("/rollouts")["rollouts"]],
        "functions": without(counts, host.get("/functions")["functions"]),
        "schedules": host.get("/schedules")["schedules"],
        "draining": [member["id"] for member in host.get("/fleet")["hosts"] if member["is_draining"]],
    }


def wait_for_rollout(host, target, state):
    def has_arrived():
        status = host.get(f"/rollouts/{target}")
        return status["state"] == state and all(member["ready"] for member in status["hosts"])

    until(f"the rollout {target} is {state}", has_arrived)


def expect_answers(host, root, euros, greeting, label):
    """Calls the workflow and the function, and waits for a new line of the flow."""
    same(host.do("POST", "/workflows/price/execute", {"inputs": {"quantity": 5}})["outputs"], {"euros": euros}, "the workflow")
    same(host.do("POST", "/functions/greet/invoke", ["Ada"])["output"], greeting, "the function")
    earlier = len(logged(root / "work/labels"))
    until(f"the flow writes `{label}`", lambda: label in logged(root / "work/labels")[earlier:])


def functions(program, root, wanted):
    contents = wanted["contents"]
    targets = [f"{rollout['kind']}/{rollout['name']}" for rollout in contents["rollouts"]]
    with functions_host(program, root) as host:
        for target in targets:
            wait_for_rollout(host, target, "completed")
        same(contents_of(host), contents, "the host")
        expect_answers(host, root, *wanted["served"])
        same(host.ask("DELETE", "/workflows/price")[1], {"code": "workflow.rolled_out"}, "deleting the workflow of a rollout")

        host.do("DELETE", f"/fleet/{contents['draining'][0]}/drain")
        for target in ("workflow/price", "function/greet"):
            host.do("POST", f"/rollouts/{target}/undo")
            wait_for_rollout(host, target, "rolled_back")
        # The flow has no previous version. Without the rollout, the host runs its own flow again.
        host.do("DELETE", "/rollouts/flow/labels")
        expect_answers(host, root, *wanted["undone"])
        same(host.do("POST", "/schedules/paused/resume")["state"], "waiting", "the resumed schedule")
        stop(root, host)
    return f"{len(targets)} rollouts served and taken back, {len(contents['schedules'])} schedules"


KINDS = {"functions": functions}
