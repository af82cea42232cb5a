"""The ports of each node type, from the catalog."""

import re

from values import ABSENT

# For each type: its inputs (kind, required, default), its outputs, and whether any other name may be connected.
TYPES = {
    "Expression": ({"item": ("any", False, ABSENT)}, ["result"], True),
    "Template": ({"item": ("any", False, ABSENT)}, ["text"], True),
    "DataTransformer": ({"data": ("any", False, ABSENT)}, ["result"], True),
    "PythonCode": ({}, ["result"], True),
    "Filter": (
        {
            "data": ("list", True, ABSENT),
            "field": ("text", False, ABSENT),
            "operator": ("text", False, "=="),
            "value": ("any", False, ABSENT),
        },
        ["filtered_data"],
        False,
    ),
    "Map": (
        {
            "data": ("list", True, ABSENT),
            "field": ("text", False, ABSENT),
            "new_field": ("text", False, ABSENT),
            "operation": ("text", False, "identity"),
            "value": ("any", False, ABSENT),
        },
        ["mapped_data"],
        False,
    ),
    "Sort": (
        {"data": ("list", True, ABSENT), "field": ("text", False, ABSENT), "reverse": ("bool", False, False)},
        ["sorted_data"],
        False,
    ),
    "Aggregate": ({"data": ("list", True, ABSENT)}, ["result"], False),
    "Merge": (
        {
            **{f"data{i}": ("any", False, ABSENT) for i in range(1, 6)},
            "merge_type": ("text", False, "concat"),
            "key": ("text", False, ABSENT),
            "skip_none": ("bool", False, True),
        },
        ["merged_data"],
        False,
    ),
    "Switch": (
        {
            "input_data": ("any", True, ABSENT),
            "condition_field": ("text", False, ABSENT),
            "operator": ("text", False, "=="),
            "value": ("any", False, ABSENT),
        },
        ["true_output", "false_output", "condition_result"],
        False,
    ),
    "ConvergenceChecker": (
        {
            "value": ("number", True, ABSENT),
            "threshold": ("number", False, 0.8),
            "mode": ("text", False, "threshold"),
            "history": ("list", False, ABSENT),
            "stability_window": ("int", False, 3),
            "min_variance": ("number", False, 0.001),
            "improvement_window": ("int", False, 5),
            "min_improvement": ("number", False, 0.01),
            "data": ("any", False, ABSENT),
        },
        ["converged", "reason", "value", "history", "data"],
        False,
    ),
    "TextSplitter": (
        {
            "text": ("text", True, ABSENT),
            "chunk_size": ("int", False, 1000),
            "chunk_overlap": ("int", False, 200),
            "separators": ("list", False, ["\n\n", "\n", ". ", " ", ""]),
        },
        ["chunks"],
        False,
    ),
    "BatchProcessor": ({"items": ("list", True, ABSENT)}, ["batches", "batch_count", "item_count"], False),
    "Delay": ({"seconds": ("number", True, ABSENT), "data": ("any", False, ABSENT)}, ["data"], False),
    "SignalWait": ({"data": ("any", False, ABSENT)}, ["signal_data", "received", "timed_out"], False),
    "SagaCoordinator": ({"n": ("any", False, ABSENT)}, ["completed", "compensated"], False),
    "Cache": (
        {
            "operation": ("text", False, "get"),
            "key": ("text", False, ABSENT),
            "value": ("any", False, ABSENT),
        },
        ["value", "hit", "success", "values", "missing", "count", "on_hit", "on_miss"],
        False,
    ),
    "CSVReader": (
        {"file_path": ("text", True, ABSENT), "headers": ("bool", False, True), "delimiter": ("text", False, ",")},
        ["data", "data_indexed"],
        False,
    ),
    "CSVWriter": (
        {
            "data": ("list", True, ABSENT),
            "file_path": ("text", True, ABSENT),
            "headers": ("bool", False, True),
            "delimiter": ("text", False, ","),
        },
        ["file_path", "rows_written"],
        False,
    ),
    "JSONLinesReader": ({"file_path": ("text", True, ABSENT)}, ["data"], False),
    "JSONLinesWriter": (
        {"data": ("list", True, ABSENT), "file_path": ("text", True, ABSENT)},
        ["file_path", "rows_written"],
        False,
    ),
    "JSONReader": ({"file_path": ("text", True, ABSENT)}, ["data"], False),
    "JSONWriter": (
        {"file_path": ("text", True, ABSENT), "data": ("any", True, ABSENT), "indent": ("int", False, 2)},
        ["file_path"],
        False,
    ),
    "TextReader": (
        {"file_path": ("text", True, ABSENT), "encoding": ("text", False, "utf-8")},
        ["text", "lines"],
        False,
    ),
    "TextWriter": (
        {
            "file_path": ("text", True, ABSENT),
            "text": ("text", True, ABSENT),
            "encoding": ("text", False, "utf-8"),
        },
        ["file_path", "bytes_written"],
        False,
    ),
}


def case_output(prefix, case):
    """The output name of a case: as Python prints it, with `_` for spaces and hyphens, and without other symbols."""
    return prefix + re.sub(r"\W", "", re.sub(r"[ -]", "_", str(case)))


def outputs_of(node):
    """The names of the outputs of a node of the catalog."""
    config = node.get("config") or {}
    if node["type"] == "Switch":
        names = TYPES["Switch"][1][:2]
        if config.get("cases"):
            prefix = config.get("case_prefix", "case_")
            names = [case_output(prefix, case) for case in config["cases"]] + [config.get("default_field", "default")]
        return names + ["condition_result"] * config.get("pass_condition_result", True)
    return TYPES[node["type"]][1]
