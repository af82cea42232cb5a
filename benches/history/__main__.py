"""Measures the history and its panels beside VictoriaMetrics and SQLite, and prints the tables.

    KAILASH=target/release/kailash python3 -B -m benches.history [PART...] [--small]

`benches/run history-PART` runs a part at its full scale, and writes its table to guides/performance.md.
"""

import argparse
import dataclasses
from pathlib import Path

from ..suite.table import Table
from .parts import PARTS
from .scale import FULL, SMALL


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="benches.history", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} [default: all]")
    parser.add_argument("--small", action="store_true", help="a quick try, which an unoptimised program can follow")
    parser.add_argument("--speedup", type=int, help="the items a second of the long run of `writes`")
    parser.add_argument("--series", type=Path, metavar="FOLDER", help="another series board for `size`")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part `{min(unknown)}`; use {', '.join(PARTS)}")

    scale = SMALL if options.small else FULL
    scale = dataclasses.replace(scale, speedup=options.speedup or scale.speedup, board=options.series or scale.board)

    for name in options.parts or PARTS:
        print(f"\n=== {name}", flush=True)
        table = Table(rounds=1)
        PARTS[name](table, scale)

        print(table.markdown(), flush=True)
        for peer in sorted(table.skipped):
            print(f"{peer} is not installed, and was skipped")


if __name__ == "__main__":
    main()
