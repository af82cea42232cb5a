"""Runs benches, prints their tables, and writes them to guides/performance.md.

The variable KAILASH names another program to measure; the page then stays as it is.
A wrong or lost result fails a bench. A speed never does.
"""

import argparse
import os
import sys
import traceback
from collections.abc import Callable

from ..breadth import comparison as breadth
from ..history import parts as history
from . import distance, durable, idle, mqtt, page, scale, serving, tables, workers, writes
from .compiled import compiled
from .table import Table

BENCHES: dict[str, Callable[[Table], None]] = {
    "mqtt": mqtt.measure,
    "writes": writes.measure,
    "idle": idle.measure,
    "http": serving.measure,
    "distance": distance.measure,
    "tables": tables.measure,
    "breadth": breadth.measure,
    "nodes": compiled("bench-overhead", "graphs"),
    "durable": durable.measure,
    "functions": compiled("bench-functions"),
    "device-runs": compiled("bench-devices", "runs"),
    "upload": compiled("bench-devices", "drain"),
    "data-reads": compiled("bench-edge-data", "read"),
    "data-writes": compiled("bench-edge-data", "durable"),
    "migration": compiled("bench-failover", "move", "standby", "--rounds", "10", repeats=False),
    "coordination": compiled("kailash-coordination", "puts", "kills", "--kills", "5", repeats=False),
    "workers": workers.measure,
    "scale": scale.measure,
    "hub": compiled("bench-devices", "slope"),
    **{f"history-{part}": history.at_full_scale(part) for part in history.PARTS},
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/run", description=__doc__)
    parser.add_argument("benches", nargs="*", metavar="BENCH", help=f"{', '.join(BENCHES)} [default: all]")
    parser.add_argument("--rounds", type=int, default=3, help="how often the contenders take turns [default: 3]")
    parser.add_argument("--dry-run", action="store_true", help="leave the page as it is")
    parser.add_argument("--check-arguments", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.benches) - set(BENCHES):
        parser.error(f"there is no bench `{min(unknown)}`; use {', '.join(BENCHES)}")
    if options.rounds < 1:
        parser.error("--rounds needs a positive number")
    if options.check_arguments:
        return

    stamp = page.stamp()
    failed = []
    for name in options.benches or BENCHES:
        print(f"\n=== {name}", flush=True)
        table = Table(options.rounds)
        try:
            BENCHES[name](table)
            print(table.markdown(), flush=True)
        except Exception:
            traceback.print_exc()
            failed.append(name)
            continue
        for peer in sorted(table.skipped):
            print(f"{peer} is not installed, and was skipped")
        if not options.dry_run and "KAILASH" not in os.environ:
            page.PATH.write_text(page.with_table(page.PATH.read_text(), name, table, stamp))
    if failed:
        sys.exit(f"FAILED: {' '.join(failed)}")


if __name__ == "__main__":
    main()
