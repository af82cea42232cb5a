"""Compares the result of a run with the model and with other modes."""

import json
import re

import model
from values import ANY


def names(errors):
    """The failed nodes, without iteration and item index."""
    return sorted(re.sub(r"(#\d+|\[\d+\])", "", error.get("node") or "the run") for error in errors)


def causes(report):
    """The errors of a run, without those of the sagas that another failure happened to interrupt."""
    return [error for error in report["errors"] if not re.match(r"step `[^`]*` was interrupted: ", error["message"])]


def compare(expected, report, files):
    """Describes the difference from the model, if there is one."""
    if report.get("status") not in ("completed", "failed"):
        return "status", json.dumps(report)[:700]
    reported, results, skipped = names(causes(report)), report["results"], report["skipped"]
    if report["status"] != expected.status:
        return "status", f"{report['status']} {report['errors']}, not {expected.status} {expected.errors}"
    known = {name for group in expected.errors for name in group}
    if expected.policy == "fail_fast" and expected.status == "failed":
        if not reported or set(reported) - known:
            return "errors", f"{reported}, not some of {expected.errors}"
        for node, outputs in results.items():
            seen = [*expected.turns.get(node, []), expected.results.get(node)]
            if not any(same(outputs, one) for one in seen):
                return "value", f"{node}: {outputs}, not {seen[-1]}"
        return None
    if (
        set(reported) - known
        or any(not set(reported) & set(group) for group in expected.errors)
        or len(reported) > sum(map(len, expected.errors))
    ):
        return "errors", f"{reported}, not {expected.errors}"
    if skipped != expected.skipped:
        return "skipped", f"{skipped}, not {expected.skipped}"
    if list(results) != [node for node in expected.order if node in expected.results]:
        return "done", f"{list(results)}, not {list(expected.results)}"
    for node, outputs in results.items():
        if not same(outputs, expected.results[node]):
            return "value", f"{node}: {json.dumps(outputs, ensure_ascii=False)}, not {expected.results[node]}"
    if expected.status == "completed":
        for name in sorted({*files, *expected.files} - {*expected.given}):
            if name not in files or name not in expected.files:
                return "files", f"{name} is {'there' if name in files else 'not there'}"
            if files[name] != expected.files[name] and not same_lines(files[name], expected.files[name]):
                return "files", f"{name}: {files[name]!r}, not {expected.files[name]!r}"
    return None


def same(a, b):
    """Strict equality: 1 differs from 1.0 and from true."""
    if b is ANY:
        return True
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(same(value, b[key]) for key, value in a.items())
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(same, a, b))
    if isinstance(a, float) and isinstance(b, float):
        # silent: the order in which numbers are added.
        return abs(a - b) <= 1e-12 * abs(b)
    return type(a) is type(b) and a == b


def same_lines(a, b):
    try:
        return json.loads(a) == json.loads(b)
    except ValueError:
        pass
    try:
        return [json.loads(line) for line in a.splitlines()] == [json.loads(line) for line in b.splitlines()]
    except ValueError:
        return False


def disorder(case, events):
    """Finds an out-of-order event: a node that started before a dependency ended."""
    numbers = [event["seq"] for event in events]
    if numbers != list(range(len(numbers))):
        return f"numbers of events: {numbers}"
    retries = {id: node["retry"]["max_attempts"] for id, node in case["document"]["nodes"].items() if "retry" in node}
    for event in events:
        if (
            "#" not in event.get("unit", "")
            and event.get("attempt", 1) > retries.get(event.get("unit"), 1)
            and "/" not in event["unit"]
        ):
            return f"tried too often: {event}"
    begun, ended = {}, {}
    for at, event in enumerate(events):
        if event["type"] == "node.started":
            begun.setdefault(event.get("unit"), at)
        elif event["type"] in ("node.finished", "node.failed", "node.skipped"):
            # A cycle that fails as a whole is reported once more, under the name of its first node.
            ended.setdefault(event.get("unit"), at)
    for connection in case["document"]["connections"]:
        if connection.get("cycle") or connection.get("stream"):
            continue
        source, target = model.ends(connection["from"], "output")[0], model.ends(connection["to"], "input")[0]
        if target in begun and source in ended and ended[source] > begun[target]:
            return f"{target} began before {source} had ended"
        if target in begun and source not in ended and source in begun:
            return f"{target} began, and {source} never ended"
    return None


def essence(report):
    """The part of a report that must be equal across runtimes."""
    if report.get("status") not in ("completed", "failed"):
        return report.get("status")
    errors = sorted((names([e])[0], e["code"]) for e in causes(report))
    return json.dumps([report["status"], report["results"], errors, report["skipped"]], ensure_ascii=False)


def chance_decides(expected):
    """Whether the nodes that run or the reported failures are nondeterministic."""
    return expected.status == "failed" and (
        expected.policy == "fail_fast" or any(len(group) > 1 for group in expected.errors)
    )


def verdict(case, observed, faults=()):
    """The first difference between a result and the model, or between two modes, as (kind, text)."""
    expected = model.expect(case, faults)
    expected.order, expected.given = list(case["document"]["nodes"]), case.get("files", {})
    for way, (report, files, events) in observed:
        different = compare(expected, report, files)
        if different:
            return f"{way}: {different[0]}", different[1]
        wrong = disorder(case, events) if isinstance(events, list) else events
        if wrong:
            return f"{way}: order", wrong
    first, (report, files, _) = observed[0]
    for way, (other, written, _) in observed[1:]:
        if not chance_decides(expected) and (essence(report), files) != (essence(other), written):
            return f"{first} and {way}", f"{essence(report)} {files}\n{essence(other)} {written}"
    return None
