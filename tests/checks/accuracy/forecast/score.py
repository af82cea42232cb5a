#!/usr/bin/env python3
"""Compares `kailash forecast` with the peers of peers.py, from ten origins of each series.

The MASE of an hour or a day covers all steps up to that horizon, and is the mean of a family's cases. The coverage is
the share of the later values within the 80 % interval; a week counts where the series is long enough.
"""

from __future__ import annotations

import argparse
import csv
import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from statistics import fmean

from cases import DAY, FAMILIES, HORIZONS, Case, cases

RECORD = Path(__file__).with_name("peers.csv")
CHECK_CASES = 4
# The highest MASE of an hour and of a day in the cases of --check.
LIMITS = {
    "kpi": (0.395, 0.472),
    "databases": (0.349, 0.771),
    "latency": (2.314, 2.901),
    "taxi": (0.197, 0.282),
    "aws": (0.458, 3.950),
}
COVERAGE_LIMITS = (0.75, 0.85)


def run(program: str, case: Case, horizon: int) -> list[dict[str, float]]:
    rows = "".join(f"{case.start + index * case.step},{value}\n" for index, value in enumerate(case.past))
    command = [program, "forecast", "-", "--json", "--horizon", f"{horizon}s", "--step", f"{case.step}s"]
    result = subprocess.run(command, input="timestamp,value\n" + rows, capture_output=True, text=True)
    if result.returncode != 0:
        raise SystemExit(f"{case.name}: {result.stderr}")
    points = json.loads(result.stdout)["forecast"]
    if len(points) != horizon // case.step:
        raise SystemExit(f"{case.name}: {len(points)} points instead of {horizon // case.step}")
    return points


def measure(program: str, selection: list[Case], longest: int) -> tuple[list[float], dict[str, list[float]]]:
    """Returns the MASE of an hour and a day, and the coverage of each case by horizon."""
    errors = []
    shares = defaultdict(list)
    for case in selection:
        horizon = longest if len(case.future) * case.step >= longest else DAY
        points = run(program, case, horizon)
        errors.append(case.mase([point["expected"] for point in points]))
        hits = [point["low"] <= value <= point["high"] for point, value in zip(points, case.future)]
        for name, seconds in HORIZONS.items():
            if seconds <= horizon:
                shares[name].append(fmean(hits[: seconds // case.step]))
    return [fmean(column) for column in zip(*errors)], shares


def read_record() -> list[list[str]]:
    return list(csv.reader(RECORD.read_text().splitlines()))


def record_peers(family: str, first: int) -> None:
    import peers

    scores = [peers.score(case) for case in cases(family, first)]
    rows = [row for row in read_record() if row[:2] != [str(first), family]]
    for peer in scores[0]:
        means = [f"{fmean(column):.3f}" for column in zip(*(score[peer] for score in scores))]
        rows.append([str(first), family, peer, *means])
    RECORD.write_text("".join(",".join(row) + "\n" for row in rows))


def compare(program: str, family: str, first: int) -> None:
    errors, coverage = measure(program, cases(family, first), HORIZONS["week"])
    peers = [row[2:] for row in read_record() if row[:2] == [str(first), family]]
    for index, (horizon, shares) in enumerate(coverage.items()):
        line = f"{family:10}{horizon:5} {len(shares):3} cases  coverage {fmean(shares):.1%}"
        if index < len(errors):
            line += f"  MASE {errors[index]:.3f}" + "".join(f"  {peer[0]} {peer[1 + index]}" for peer in peers)
            if any(float(peer[1 + index]) <= errors[index] for peer in peers):
                line += "  (behind)"
        print(line, flush=True)


def check(program: str) -> bool:
    """Returns whether some cases of each family are within the limits."""
    results = []
    shares = []
    for family in FAMILIES:
        every = cases(family, 0)
        selection = [every[part * len(every) // CHECK_CASES] for part in range(CHECK_CASES)]
        errors, coverage = measure(program, selection, DAY)
        shares += coverage["day"]
        for horizon, error, limit in zip(HORIZONS, errors, LIMITS[family]):
            results.append((error <= limit, f"MASE of {family}, one {horizon}: {error:.3f}, at most {limit}"))
    low, high = COVERAGE_LIMITS
    results.append((low <= fmean(shares) <= high, f"coverage of a day: {fmean(shares):.3f}, from {low} to {high}"))
    for is_within, text in results:
        print("ok" if is_within else "REGRESSION", "forecast", text)
    return all(is_within for is_within, _ in results)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of kailash")
    parser.add_argument("--check", action="store_true", help="score a few cases, and exit with 1 on a regression")
    parser.add_argument("--peers", action="store_true", help="recompute peers.csv first; needs statsforecast")
    parser.add_argument("--first", type=int, default=0, help="number of the first origin; 10 selects ten others")
    parser.add_argument("--family", action="append", choices=FAMILIES, help="family to compare (default: all)")
    args = parser.parse_args()
    if args.check:
        return 0 if check(args.program) else 1
    for family in args.family or FAMILIES:
        if args.peers:
            record_peers(family, args.first)
        compare(args.program, family, args.first)
    return 0


if __name__ == "__main__":
    sys.exit(main())
