"""Reference implementations of the node types, written from the node catalog."""

import builtins
import csv
import io
import json
import re

import sagas
from expressions import Fail, Unsure, evaluate, fill, number, truth
from node_types import TYPES, outputs_of
from values import ABSENT, ANY, as_number, field, json_text, matches, of_item, require_field

PLAIN_NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,8})(\.[0-9]{1,6})?")


def filter_items(config, given):
    condition = config.get("condition")
    named, value, operator = given["field"], given["value"], given["operator"]
    alone = condition and named is ABSENT and value is ABSENT and operator == "=="
    against = None if value is ABSENT else value
    if named is not ABSENT and operator not in ("is_null", "not_null"):
        require_field(given["data"], named, config.get("streamed"))

    def holds(item):
        of = field(item, named) if named is not ABSENT and isinstance(item, dict) else item
        return (alone or matches(operator, of, against)) and (
            not condition or truth(evaluate(condition, of_item(item)))
        )

    return [[item for item in given["data"] if holds(item)]]


def map_items(config, given):
    named, new, value = given["field"], given["new_field"], given["value"]
    target = new if new is not ABSENT else named

    def change(x):
        operation = given["operation"]
        if operation == "identity" or x is None:
            return x
        if operation in ("upper", "lower"):
            return getattr(json_text(x), operation)()
        if operation == "string":
            return json_text(x)
        if operation == "add" and isinstance(x, str) and (isinstance(value, str) or as_number(value) is None):
            return x + json_text(value)
        if as_number(x) is None or as_number(value) is None:
            raise Fail("no number")
        a, b = as_number(x), as_number(value)
        result = float(a * b if operation == "multiply" else a + b)
        if abs(result) > 1e15:
            raise Unsure("large numbers")
        return result

    def one(item):
        if "expression" in config:
            result = evaluate(config["expression"], of_item(item))
        elif isinstance(item, dict) and named is ABSENT:
            return item
        else:
            result = change(field(item, named) if isinstance(item, dict) else item)
        return {**item, target: result} if isinstance(item, dict) and target is not ABSENT else result

    if given["operation"] in ("multiply", "add") and value is ABSENT and "expression" not in config:
        raise Fail("no value")
    if named is not ABSENT and "expression" not in config:
        require_field(given["data"], named, config.get("streamed"))
    return [[one(item) for item in given["data"]]]


def order(x):
    """Sort key: booleans, numbers (including numeric text), other text, then null and missing fields."""
    if isinstance(x, (list, dict)):
        raise Unsure("the order within lists and maps")
    if isinstance(x, bool):
        return 0, x
    return (2, x) if as_number(x) is None else (1, as_number(x))


def sort(config, given):
    def key(item):
        return field(item, given["field"]) if given["field"] is not ABSENT else item

    if given["field"] is not ABSENT:
        require_field(given["data"], given["field"], False)
    known = [item for item in given["data"] if key(item) is not None]
    known.sort(key=lambda item: order(key(item)), reverse=given["reverse"])
    if given["reverse"]:
        known.sort(key=lambda item: as_number(key(item)) is None)
    return [known + [item for item in given["data"] if key(item) is None]]


def aggregate(config, given):
    names, groups = config.get("group_by", []), {}
    for name in [*names, *(of["field"] for of in config["metrics"].values() if "field" in of)]:
        require_field(given["data"], name, config.get("streamed"))
    for item in given["data"]:
        keys = [field(item, name) for name in names]
        # 1, 1.0 and "1" are one group.
        numbers = [float(k) if isinstance(k, str) and PLAIN_NUMBER.fullmatch(k) else k for k in keys]
        whole = [int(k) if isinstance(k, float) and k == int(k) else k for k in numbers]
        groups.setdefault(json.dumps(whole), (keys, []))[1].append(item)
    if not names and not groups:
        groups[""] = ([], [])

    def metric(of, items):
        values = [field(item, of["field"]) for item in items] if "field" in of else items
        values = [x for x in values if "field" not in of or x is not None and x != ""]
        op = of["op"]
        if op == "count":
            return len(values)
        if op in ("first", "last"):
            return values[0 if op == "first" else -1] if values else None
        if op in ("min", "max") and any(as_number(x) is None for x in values):
            raise Unsure("extremes of text")
        numbers = [as_number(x) for x in values]
        if any(x is None for x in numbers):
            raise Fail("no number")
        if op == "sum":
            return sum(numbers)
        if not numbers:
            return None
        return sum(numbers) / len(numbers) if op == "mean" else {"min": min, "max": max}[op](numbers)

    return [
        [
            {**dict(zip(names, keys)), **{name: metric(of, items) for name, of in config["metrics"].items()}}
            for keys, items in groups.values()
        ]
    ]


def merge(config, given):
    values = [given[f"data{i}"] for i in range(1, 6) if given[f"data{i}"] is not ABSENT]
    if not values:
        raise Fail("nothing to merge")
    if given["skip_none"]:
        values = [x for x in values if x is not None]
    if len(values) < 2:
        return [values[0] if values else None]
    lists = [x if isinstance(x, list) else [x] for x in values]
    how, key = given["merge_type"], given["key"]
    if how == "concat":
        return [sum(lists, [])]
    if how == "zip":
        return [[list(items) for items in zip(*lists)]]
    if all(isinstance(x, dict) for x in values):
        return [{k: v for x in values for k, v in x.items()}]
    if key is ABSENT or not all(isinstance(row, dict) for rows in lists for row in rows):
        raise Fail("no maps")
    require_field(sum(lists, []), key, False)
    for rows in lists:
        seen = {}
        for row in rows:
            same = seen.setdefault(row[key], {}) if key in row else {}
            if any(name in same and same[name] != value for name, value in row.items()):
                raise Fail("rows of one list would be lost")
            same.update(row)
    merged, places = [], {}
    for row in sum(lists, []):
        if key not in row:
            merged.append(row)
        elif row[key] in places:
            places[row[key]].update(row)
        else:
            merged.append(dict(row))
            places[row[key]] = merged[-1]
    return [merged]


def switch(config, given):
    cases, whole = config.get("cases"), given["input_data"]
    names = outputs_of({"type": "Switch", "config": config})
    named, against = given["condition_field"], given["value"]

    def taken(x):
        if "expression" in config:
            checked = evaluate(config["expression"], {**(x if isinstance(x, dict) else {}), "input_data": x})
        else:
            checked = field(x, named) if named is not ABSENT and isinstance(x, dict) else x
        if not cases:
            holds = (
                truth(checked)
                if "expression" in config
                else matches(given["operator"], checked, None if against is ABSENT else against)
            )
            return [0 if holds else 1]
        found = [i for i, case in enumerate(cases) if matches(given["operator"], checked, case)]
        if config.get("break_after_first_match", True):
            found = found[:1]
        return found or [len(cases)]

    branches = [ABSENT] * (len(cases) + 1 if cases else 2)
    if named is not ABSENT and isinstance(whole, list) and "expression" not in config:
        if given["operator"] not in ("is_null", "not_null"):
            require_field(whole, named, False)
        for item in whole:
            for branch in taken(item):
                branches[branch] = (branches[branch] if branches[branch] is not ABSENT else []) + [item]
        if not whole:
            branches[-1] = []
        result = ANY
    else:
        found = taken(whole)
        for branch in found:
            branches[branch] = whole
        result = found[-1] == 0 if not cases else (cases + [None])[found[-1]]
    return branches + [result] * (names[-1] == "condition_result")


def converged(config, given):
    value, history = given["value"], given["history"]
    history = (history if isinstance(history, list) else []) + [value]
    history = [float(x) for x in history]
    window = given["stability_window"]

    def stable():
        last = history[-window:]
        mean = sum(last) / len(last)
        return len(last) == window and sum((x - mean) ** 2 for x in last) / window <= given["min_variance"]

    mode = given["mode"]
    if mode == "expression":
        seen = {"value": float(value), "threshold": given["threshold"], "history": history, "data": given["data"]}
        done = truth(evaluate(config["expression"], seen))
    elif mode == "improvement":
        last = history[-given["improvement_window"] :]
        done = len(last) == given["improvement_window"] and abs(last[-1] - last[0]) < given["min_improvement"]
    else:
        done = (mode == "stability" or value >= given["threshold"]) and (mode == "threshold" or stable())
    kept = max(window, given["improvement_window"])
    return [done, ANY, value, history[-kept:], None if given["data"] is ABSENT else given["data"]]


def split(config, given):
    whole, size, overlap, separators = (given[n] for n in ("text", "chunk_size", "chunk_overlap", "separators"))
    if size < 1 or overlap >= size:
        raise Fail("chunk_overlap must be less than chunk_size")
    if overlap and separators != [""]:
        raise Unsure("where a chunk begins that repeats something")
    spans, start, covered = [], 0, 0
    while covered < len(whole):
        end = len(whole)
        if start + size < end:
            cuts = ([whole.rfind(s, 0, start + size) + len(s) if s in whole[: start + size] else 0] for s in separators)
            end = next((cut for [cut] in cuts if cut > covered), start + size)
        spans.append((start, end))
        start, covered = max(end - overlap, start + 1), end
    return [[{"index": i, "text": whole[a:b], "start": a, "end": b} for i, (a, b) in enumerate(spans)]]


def batches(config, given):
    size, items = config.get("batch_size", 100), given["items"]
    found = [items[at : at + size] for at in range(0, len(items), size)]
    return [found, len(found), len(items)]


def cache(config, given, world):
    entries = world.setdefault("cache", {})
    key = (config.get("namespace", "default"), given["key"])
    if given["key"] is ABSENT or given["operation"] == "set" and given["value"] is ABSENT:
        raise Fail("no key or value")
    out = dict.fromkeys(TYPES["Cache"][1], ABSENT)
    out["success"] = True
    if given["operation"] == "set":
        entries[key] = given["value"]
        out.update(value=given["value"], count=1)
    elif key in entries:
        out.update(value=entries[key], hit=True, count=1, on_hit=entries[key])
    else:
        out.update(value=None, hit=False, count=0, on_miss=key[1])
    return list(out.values())


def signal(config, given, signals):
    if config["signal_name"] in signals:
        return [signals[config["signal_name"]], True, ABSENT]
    if config.get("on_timeout", "fail") == "fail":
        raise Fail("the signal did not come in time")
    return [ABSENT, ABSENT, None if given["data"] is ABSENT else given["data"]]


def python(config, attempts, variables):
    builtins.tried = 0
    for attempt in range(attempts):
        names = {**variables}
        try:
            exec(config["code"], names)  # noqa: S102  the generator's own code
        except Exception as error:
            if attempt + 1 == attempts:
                raise Fail(str(error)) from error
        else:
            return [json.loads(json.dumps(names["result"]))]


def transform(config, given, variables):
    value = None if given["data"] is ABSENT else given["data"]
    for source in config.get("transformations", []):
        names = {**variables, "data": value, "x": value}
        try:
            if source.startswith("lambda"):
                function = eval(source)  # noqa: S307
                value = [function(x) for x in value] if isinstance(value, list) else function(value)
            elif source.startswith("result ="):
                exec(source, names)  # noqa: S102
                value = names["result"]
            else:
                value = eval(source, names)  # noqa: S307
        except Exception as error:
            raise Fail(str(error)) from error
    return [json.loads(json.dumps(value))]


def cell(x):
    if x is None or isinstance(x, (float, bool, list, dict)):
        raise Unsure("how a cell of a CSV file writes this value")
    return str(x)


def read(kind, config, given, files):
    if given["file_path"] not in files:
        raise Fail("no such file")
    content = files[given["file_path"]]
    if kind == "TextReader":
        return [content, ABSENT]
    if kind == "JSONReader":
        return [json.loads(content)]
    if kind == "JSONLinesReader":
        return [[json.loads(line) for line in content.split("\n") if line.strip()]]
    rows = list(csv.reader(io.StringIO(content, newline=""), delimiter=given["delimiter"]))
    if given["headers"]:
        rows = [dict(zip(rows[0], row)) for row in rows[1:]]
    return [rows, ABSENT]


def write(kind, config, given, files):
    path, data = given["file_path"], given["text" if kind == "TextWriter" else "data"]
    if kind == "TextWriter":
        files[path] = data
        return [path, len(data.encode())]
    if kind == "JSONWriter":
        files[path] = json.dumps(data, ensure_ascii=False)
        return [path]
    if kind == "JSONLinesWriter":
        files[path] = "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in data)
        return [path, len(data)]
    lines = io.StringIO()
    writer = csv.writer(lines, delimiter=given["delimiter"], lineterminator="\n")
    if data and all(isinstance(row, dict) for row in data):
        columns = list(data[0])
        if any(set(row) - set(columns) for row in data):
            raise Fail("a later row has other keys")
        if given["headers"]:
            writer.writerow(columns)
        data = [[row.get(column, "") for column in columns] for row in data]
    elif any(isinstance(row, dict) for row in data):
        raise Unsure("maps and lists in one file")
    for row in data:
        writer.writerow([cell(x) for x in row])
    files[path] = lines.getvalue()
    return [path, len(data)]


PLAIN = {
    "Filter": filter_items,
    "Map": map_items,
    "Sort": sort,
    "Aggregate": aggregate,
    "Merge": merge,
    "Switch": switch,
    "ConvergenceChecker": converged,
    "TextSplitter": split,
    "BatchProcessor": batches,
}


def run(node, given, others, world):
    """Returns a node's outputs by name. `given` holds its inputs, `others` the undeclared ones, and `world`
    the state that nodes share."""
    kind, config = node["type"], node.get("config") or {}
    variables = {**{k: v for k, v in given.items() if v is not ABSENT}, **others}
    if kind in PLAIN:
        values = PLAIN[kind](config, given)
    elif kind == "Expression":
        values = [evaluate(config["expression"], variables)]
    elif kind == "Template":
        values = [fill(config["template"], variables)]
    elif kind == "PythonCode":
        values = python(config, node.get("retry", {}).get("max_attempts", 1), variables)
    elif kind == "DataTransformer":
        values = transform(config, given, variables)
    elif kind == "Delay":
        values = [None if given["data"] is ABSENT else given["data"]]
    elif kind == "Cache":
        values = cache(config, given, world)
    elif kind == "SignalWait":
        values = signal(config, given, world["signals"])
    elif kind == "SagaCoordinator":
        values = [ABSENT if value is None else value for value in sagas.run(config, given, world["files"], ANY)]
    elif kind.endswith("Reader"):
        values = read(kind, config, given, world["files"])
    else:
        values = write(kind, config, given, world["files"])
    return {name: value for name, value in zip(outputs_of(node), values) if value is not ABSENT}
