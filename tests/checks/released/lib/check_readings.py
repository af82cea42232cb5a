"""Checks the data set of exact keys, waiting items, totals, gaps, a former header, and a history's order and times."""

import json
from pathlib import Path
from typing import Any

from kx import Host, complaints, damage, need, same, until

QUARTERS = "/history/points?name=oven.celsius&from=2025-10-01T00:00:00Z&to=2025-10-01T01:00:00Z&every=15m"
REPEATED_HOUR = "/history/points?name=meter.kwh&from=2025-10-25&to=2025-10-27"


def start_host(program: str, root: Path, *settings: str) -> Host:
    """Starts a host that keeps its samples however late the set is checked."""
    options = [f"--set={setting}" for setting in [*settings, "history.sample_days=36500"]]
    return Host(program, root, "--data", "data", *options)


def append(path: Path, items: list[dict[str, Any]]) -> None:
    with path.open("a") as file:
        file.writelines(json.dumps(item) + "\n" for item in items)


def written(root: Path, name: str) -> list[Any]:
    path = root / f"out/{name}.jsonl"
    if not path.exists():
        return []
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]]


def newest(host: Host, name: str) -> Any:
    series = host.get(f"/history?name={name}")["series"]
    return series[0]["value"] if series else None


def meter_readings(values: dict[str, int]) -> list[dict[str, Any]]:
    """Returns readings at local times of the night in which the clocks of Vienna go back."""
    return [{"name": "meter.kwh", "time": f"2025-10-26 {clock}", "value": kwh} for clock, kwh in values.items()]


def check_history(host: Host, root: Path, wanted: dict[str, Any]) -> None:
    same(newest(host, "tank.level"), wanted["level"], "the newest value beside one from the future")
    same(host.get(QUARTERS), wanted["quarters"], "the summaries of quarter hours")

    append(root / "readings.jsonl", meter_readings({"02:00": 4, "02:30": 5, "03:00": 6}))
    until("the history has the last reading", lambda: newest(host, "meter.kwh") == 6)
    points = host.get(REPEATED_HOUR)["points"]
    same({point["time"]: point["value"] for point in points}, wanted["meter"], "the readings of the repeated hour")


def check_flows(host: Host, root: Path, wanted: dict[str, Any]) -> None:
    with (root / "scale.csv").open("a") as file:
        file.write("08:03,7\n")
    until("the new row of the scale", lambda: any("7" in row.values() for row in written(root, "weights")))
    for flow in ("parts", "power", "ovens"):
        until(f"the flow {flow} ends", lambda flow=flow: host.get(f"/flows/{flow}")["status"] == "ended")

    for name, rows in wanted["written"].items():
        same(written(root, name), rows, f"the rows of {name}")


def readings(program: str, root: Path, wanted: dict[str, Any]) -> str:
    with start_host(program, root) as host:
        check_history(host, root, wanted)
        check_flows(host, root, wanted)

    need(not damage(root), f"put aside as damaged: {damage(root)}")
    # The row of totals is rightly left out.
    problems = [line for line in complaints(host.told()) if "code=data.total" not in line]
    need(not problems, f"the host complains: {problems[:3]}")
    return "exact keys, waiting items, a total, a gap and a header continue, and a history has its order and times"


KINDS = {"readings": readings}
