"""Loads both anomaly boards, and scores the rows of alarms by family.

NAB has its standard profile, which nab/score.py describes. The series board has the mean event F1 of its families:
2 found / (2 found + missed + false alarms). There, false alarms within 20 rows are one. Unscored are the start of a
series as in NAB, the ranges of unscored.json, and after each window as many rows as it has, up to 50.
"""

from __future__ import annotations

import gzip
import json
import runpy
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from statistics import mean

ACCURACY = Path(__file__).resolve().parents[1]
BOARDS = ("nab", "series")
NAB = runpy.run_path(str(ACCURACY / "nab/score.py"))


@dataclass
class Series:
    board: str
    family: str
    times: list[datetime]
    values: list[float]
    # For each scored row: its window or None, and what an alarm there is worth in NAB.
    worth: dict[int, tuple[int | None, float]]

    def __post_init__(self) -> None:
        self.windows = len({window for window, _ in self.worth.values()} - {None})


@dataclass
class Tally:
    board: str
    windows: int = 0
    found: int = 0
    false_alarms: int = 0
    nab_points: float = 0.0

    def add(self, series: Series, alarms: list[int]) -> None:
        found = set()
        quiet_until = 0
        for row in filter(series.worth.__contains__, alarms):
            window, worth = series.worth[row]
            if window is None and row >= quiet_until:
                self.false_alarms += 1
                self.nab_points += 0.11 * worth
                quiet_until = row + (20 if self.board == "series" else 0)
            elif window is not None and window not in found:
                found.add(window)
                self.nab_points += 1 + worth
        self.windows += series.windows
        self.found += len(found)


def scored_rows(times: list[datetime], windows: list, unscored: list) -> dict[int, tuple[int | None, float]]:
    def rows(span: list[datetime]) -> list[int]:
        return [row for row, time in enumerate(times) if span[0] <= time <= span[1]]

    start = int(min(750, 0.15 * len(times)))
    labelled = [window for window in map(rows, windows) if window and window[-1] >= start]
    recoveries = [range(window[-1], window[-1] + 1 + min(50, len(window))) for window in labelled]
    worth = dict.fromkeys(set(range(start, len(times))).difference(*map(rows, unscored), *recoveries), (None, 0.0))
    return worth | {row: (number, 0.0) for number, window in enumerate(labelled) for row in window if row >= start}


def read_spans(path: Path) -> dict[str, list]:
    spans = json.loads(path.read_text()) if path.exists() else {}
    return {name: [list(map(datetime.fromisoformat, span)) for span in spans[name]] for name in sorted(spans)}


def load(series_folder: Path) -> list[Series]:
    loaded = []
    for board, folder in zip(BOARDS, (ACCURACY / "nab", series_folder)):
        unscored = read_spans(folder / "unscored.json")
        for name, windows in read_spans(folder / "labels.json").items():
            path = folder / "data" / name
            content = path.read_bytes() if path.exists() else gzip.decompress(Path(f"{path}.gz").read_bytes())
            rows = [line.split(",") for line in content.decode().splitlines()[1:]]
            times = [datetime.fromisoformat(time) for time, _ in rows]
            if board == "nab":
                worth = {row: (window, worth) for row, window, worth in NAB["row_worth"](times, windows)}
            else:
                worth = scored_rows(times, windows, unscored.get(name, []))
            # NAB's artificial series without anomalies are the controls of those with one.
            family = "artificial" if name.startswith("artificial") else path.parent.name
            loaded.append(Series(board, family, times, [float(value) for _, value in rows], worth))
    return loaded


def tally(all_series: list[Series], alarms: Iterable[list[int]]) -> dict[str, Tally]:
    families: dict[str, Tally] = {}
    for series, rows in zip(all_series, alarms):
        families.setdefault(series.family, Tally(series.board)).add(series, rows)
    return families


def total(board: str, families: Iterable[Tally]) -> tuple[float, int]:
    """Returns the score and the false alarms of those families that belong to a board."""
    own = [family for family in families if family.board == board]
    if board == "nab":
        score = 50 * sum(family.nab_points for family in own) / sum(family.windows for family in own)
    else:
        score = mean(200 * family.found / (family.windows + family.found + family.false_alarms) for family in own)
    return score, sum(family.false_alarms for family in own)


def summary(families: dict[str, Tally]) -> str:
    return "   ".join("{} {:5.1f}, {:3} false".format(board, *total(board, families.values())) for board in BOARDS)


def report(title: str, families: dict[str, Tally]) -> None:
    print(f"{title}: {summary(families)}")
    for board in BOARDS:
        scores = {name: total(board, [family])[0] for name, family in families.items() if family.board == board}
        for name, score in scores.items():
            family = families[name]
            print(f"  {name:18} {score:5.1f}   found {family.found}/{family.windows}, {family.false_alarms} false")
        print(f"  {board}: mean {mean(scores.values()):.1f}, worst {min(scores.values()):.1f}")
