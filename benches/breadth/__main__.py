"""Times finished features beside the obvious Python script for the same work, and prints the worst ratio first.

    KAILASH=target/release/kailash python3 -B -m benches.breadth [JOB...] [--small]

`benches/run breadth` runs all jobs, and writes their table to guides/performance.md.
TMPDIR should be on a disk. A wrong result fails the command. A speed never does.
"""

import argparse
import sys

from ..suite.table import Table
from .comparison import JOBS, compare


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="benches.breadth", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("jobs", nargs="*", metavar="JOB", help="the jobs to run [default: all]")
    parser.add_argument("--small", action="store_true", help="only the small inputs, for an unoptimised program")
    parser.add_argument("--rounds", type=int, default=1, help="how often each job runs [default: 1]")
    parser.add_argument("--list", action="store_true", help="describe the jobs")
    options = parser.parse_args()
    if unknown := set(options.jobs) - set(JOBS):
        parser.error(f"there is no job `{min(unknown)}`; --list names them")
    if options.rounds < 1:
        parser.error("--rounds needs a positive number")

    if options.list:
        for name, job in JOBS.items():
            print(f"{name:<18} {job.large:>7,} {job.unit:<9} {job.run.__doc__}")
        return

    table = Table(options.rounds)
    failed = compare(table, options.jobs or list(JOBS), options.small)
    if table.samples:
        print(table.markdown())
    for name in sorted(table.skipped):
        print(f"{name} lacks a program or a package, and was skipped")
    if failed:
        sys.exit(f"FAILED: {' '.join(failed)}")


if __name__ == "__main__":
    main()
