"""Replaces the tables of the performance page. Each stands between `<!-- bench NAME -->` and `<!-- end -->`."""

import datetime
import os
import platform
import re
import subprocess
from pathlib import Path

from .table import Table

PATH = Path("guides/performance.md")


def stamp() -> str:
    """The date, the commit and the machine."""
    commit = subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], text=True).strip()
    changes = subprocess.check_output(["git", "status", "--porcelain", "--", ":!*.md"])
    model = re.search(r"^(?:model name|Model)\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    machine = f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()}"
    return f"{datetime.date.today()}, commit {commit}{' with changes' if changes else ''}, {machine}"


def with_table(page: str, bench: str, table: Table, stamp: str) -> str:
    """Returns `page` with the new table of `bench`. The last table with each skipped peer stays below it."""
    block = re.search(rf"<!-- bench {bench} -->\n(.*?)<!-- end -->", page, re.DOTALL)
    if not block:
        raise RuntimeError(f"{PATH} lacks the lines `<!-- bench {bench} -->` and `<!-- end -->`")
    earlier = re.findall(r"(?:^\|.*\n)+\n.+\n", block[1], re.MULTILINE)
    parts = [f"{table.markdown()}\n\n`benches/run {bench}`: {stamp}.\n"]
    missing = set(table.skipped)
    for comparison in earlier:
        if peers := sorted(peer for peer in missing if f"\n| {peer}" in comparison):
            parts.append(f"The last comparison with {' and '.join(peers)}:\n\n{comparison}")
            missing -= set(peers)
    return page[: block.start(1)] + "\n" + "\n".join(parts) + "\n" + page[block.end(1) :]
