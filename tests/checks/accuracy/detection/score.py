"""Scores both grades of `kailash detect --online` on both boards, at the threshold 0.9."""

import argparse
import subprocess
import sys
from pathlib import Path

import boards

# The least score and the most false alarms, on the data of this repository.
LIMITS = {
    "deep": {"nab": (70, 45), "series": (49, 62)},
    "fast": {"nab": (68, 45), "series": (44, 62)},
}


def alarm_rows(program: str, grade: str, series: boards.Series) -> list[int]:
    lines = "".join(f"{time},{value}\n" for time, value in zip(series.times, series.values))
    scores = subprocess.check_output([program, "detect", "--online", "--grade", grade], input=lines, text=True)
    return [row for row, score in enumerate(scores.split()) if float(score) >= 0.9]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--series", type=Path, default=boards.ACCURACY / "series", help="another series board")
    parser.add_argument("--check", action="store_true", help="fail on a regression")
    options = parser.parse_args()
    all_series = boards.load(options.series)
    for grade, limits in LIMITS.items():
        families = boards.tally(all_series, (alarm_rows(options.program, grade, series) for series in all_series))
        boards.report(grade, families)
        for board, (least_score, most_false_alarms) in limits.items():
            score, false_alarms = boards.total(board, families.values())
            if options.check and (score < least_score or false_alarms > most_false_alarms):
                sys.exit(f"regression: {grade} needs {least_score} on {board}, with {most_false_alarms} false at most")


if __name__ == "__main__":
    main()
