"""The data sets `plant-0.2` and `months-0.2`: histories in each of their forms, an alarm, a press, and a panel's key."""

import json
from pathlib import Path
from typing import Any

from kx import Host, kailash, logged, same, until

FIRST_DAY = 1_767_225_600
DAY = 86_400
QUERIES = [
    "/history/points?name=oven.celsius&from=2026-01-01&to=2026-01-04&every=1h",
    "/history/points?name=oven.celsius&from=2026-01-02T23:00:00Z&to=2026-01-04",
    "/history/points?name=oven.other&from=2026-01-01&to=2026-01-04",
]
MONTH_QUERIES = [
    "/history/points?name=oven.celsius&from=2026-01-01&to=2026-02-03&every=1d",
    "/history/points?name=oven.celsius&from=2026-01-01&to=2026-02-03",
    "/history/points?name=oven.other&from=2026-01-01&to=2026-02-03",
]
OTHER_VALUES = [True, "baking", 2**60 + 1, None, 0.1 + 0.2, -7]
PRESS = {"id": "first", "name": "reset"}
NODES = {
    "line": {"type": "JSONLinesReader", "config": {"file_path": "readings.jsonl", "follow": True}},
    "history": {"type": "History", "from": "line"},
    "hot": {
        "type": "Alarm",
        "from": "line",
        "config": {"key": "name", "when": "name == 'oven.celsius' and value > 240", "text": "{{ name }} is too hot"},
    },
    "panel": {"type": "Panel", "config": {"show": [{"chart": "*.celsius"}, {"button": "reset"}]}},
    "log": {"type": "JSONLinesLog", "from": "panel", "config": {"folder": "presses"}},
}


def start_host(program: str, root: Path, *settings: str, key: str | None = None) -> Host:
    """Starts a host that keeps its samples however late the set is checked."""
    settings += ("history.sample_days=36500", "host.folder=work")
    options = [word for setting in settings for word in ("--set", setting)]
    return Host(program, root, "--data", "data", *options, key=key)


def report(host: Host, root: Path, day: int, count: int, last: float) -> None:
    """Reports `count` readings of each series on a day, and waits until the history has the `last` one."""
    readings: list[dict[str, Any]] = []
    for n in range(count):
        time = FIRST_DAY + day * DAY + n * 50
        readings.append({"name": "oven.other", "value": OTHER_VALUES[n % 6], "time": time, "quality": "uncertain"})
        readings.append({"name": "oven.celsius", "value": 100 + n * n % 997 / 10, "time": time})
    readings[-1]["value"] = last

    with (root / "work/readings.jsonl").open("a") as file:
        file.writelines(json.dumps(reading) + "\n" for reading in readings)
    until("the history has the readings", lambda: last in [one["value"] for one in host.get("/history")["series"]])


def make_plant(program: str, root: Path) -> dict[str, Any]:
    (root / "work/readings.jsonl").touch()

    # The limit of the size leaves only the summaries of the first day.
    with start_host(program, root, "history.max_bytes=3000") as host:
        host.do("PUT", "/workflows/ovens", {"format": "2.0", "name": "ovens", "nodes": NODES})
        host.do("PUT", "/flows/ovens", {})
        report(host, root, day=0, count=1700, last=201)
        kailash(program, "flow", "stop", "ovens", "--url", f"http://127.0.0.1:{host.port}", cwd=root)
        until("the day is summarised", lambda: list((root / "data/history").glob("*.summaries")))
        host.stop()

    # A clean stop seals the second day.
    with start_host(program, root) as host:
        host.do("PUT", "/flows/ovens", {})
        report(host, root, day=1, count=1700, last=202)
        host.stop()

    # The samples of the third day are only in the state of their node.
    with start_host(program, root) as host:
        report(host, root, day=2, count=12, last=251)
        until("the alarm is raised", lambda: host.get("/alarms")["alarms"])
        alarm = host.do("POST", "/alarms/1/acknowledge")
        host.do("POST", "/panels/ovens/presses", PRESS)
        until("the press is logged", lambda: logged(root / "work/presses"))
        answers = {query: host.get(query) for query in QUERIES}

    keys = {}
    for name, options in {"tablet": ["--panels", "ovens"], "engineer": []}.items():
        keys[name] = kailash(program, "keys", "--data", "data", "add", name, *options, cwd=root).stdout.strip()
    return {"kind": "plant", "answers": answers, "alarm": alarm, "keys": keys}


def check_plant(program: str, root: Path, wanted: dict[str, Any]) -> str:
    with start_host(program, root, key=wanted["keys"]["engineer"]) as host:
        until("the alarm is confirmed by its node", lambda: host.get("/alarms")["alarms"] == [wanted["alarm"]])
        listing = "/history?name=oven.celsius"
        until("the recent samples are back", lambda: host.get(listing)["series"][0]["value"] == 251)
        for query, answer in wanted["answers"].items():
            same(host.get(query), answer, query)

        until("the panel runs", lambda: host.get("/panels")["panels"])
        tablet = {"authorization": f"Bearer {wanted['keys']['tablet']}"}
        same(host.do("POST", "/panels/ovens/presses", PRESS, headers=tablet)["is_repeat"], True, "a repeated press")
        same(host.ask("GET", "/alarms", headers=tablet)[0], 403, "the status of another route for the panel's key")
    return "samples, summaries and recent samples, an acknowledged alarm, a press, and a key for a panel"


def make_months(program: str, root: Path) -> dict[str, Any]:
    (root / "work/readings.jsonl").touch()
    nodes = {name: NODES[name] for name in ("line", "history")}

    with start_host(program, root) as host:
        host.do("PUT", "/workflows/ovens", {"format": "2.0", "name": "ovens", "nodes": nodes})
        host.do("PUT", "/flows/ovens", {})
        for day in (0, 1, 30, 31):
            report(host, root, day, count=40, last=201 + day)
        kailash(program, "flow", "stop", "ovens", "--url", f"http://127.0.0.1:{host.port}", cwd=root)
        until("January is joined", lambda: list((root / "data/history").glob("2026-01.*.samples")))

        # A clean stop adds the block of a late day to that month.
        host.do("PUT", "/flows/ovens", {})
        report(host, root, day=31, count=41, last=241)
        report(host, root, day=5, count=12, last=241)
        until("the late day is stored", lambda: len(host.get(MONTH_QUERIES[1])["points"]) == 173)
        host.stop()

    # The second batch has only steps from the first. The third shows that both are committed.
    with start_host(program, root) as host:
        for count in (12, 13):
            report(host, root, day=32, count=count, last=240 + count)
        answers = {query: host.get(query) for query in MONTH_QUERIES}
        report(host, root, day=40, count=1, last=260)
    return {"kind": "months", "answers": answers}


def check_months(program: str, root: Path, wanted: dict[str, Any]) -> str:
    with start_host(program, root) as host:
        for query, answer in wanted["answers"].items():
            same(host.get(query), answer, query)
    return "a joined month with a late day, a single day, and recent samples as steps"
