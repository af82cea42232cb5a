"""Builds guides/expression-reference.md from the catalog, whose examples the tests of kailash-core run."""

import pathlib

import markup

CATALOG = "kailash-core/src/expr/catalog.tsv"

INTRODUCTION = """\
These are all names that [expressions and templates](expressions.md) can call.
A filter is written `x|name(a)`, and is also the function `name(x, a)`. A method is `x.name(a)`, a test `x is name(a)`.
In the examples, `now()` is `2026-03-02T12:30:00Z`."""


def page(root: pathlib.Path) -> str:
    blocks = ["# Expression reference", markup.notice(f"`{CATALOG}`"), INTRODUCTION]
    for section in (root / CATALOG).read_text(encoding="utf-8").removeprefix("# ").split("\n# "):
        title, *lines = section.splitlines()
        blocks += [f"## {title}", markup.table(["name", "kind", "example", "result", "meaning"], map(row, lines))]
    return markup.join(blocks)


def row(line: str) -> list[str]:
    kinds, names, example, result, meaning = line.split("\t")
    return [markup.code_list(names.split()), kinds, f"`{example}`", f"`{result}`", meaning]
