"""The series, the origins of their forecasts, and the measure of error."""

from __future__ import annotations

import gzip
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from statistics import fmean, median_low

DAY = 86_400
HORIZONS = {"hour": 3600, "day": DAY, "week": 7 * DAY}
ORIGINS = 10
FAMILIES = {
    "kpi": "series/data/kpi/*.csv.gz",
    "databases": "series/data/databases/*.csv.gz",
    "latency": "series/data/latency/*.csv.gz",
    "taxi": "nab/data/realKnownCause/nyc_taxi.csv",
    "aws": "nab/data/realAWSCloudwatch/*.csv",
}


@dataclass
class Case:
    """A series that is cut at an origin. `start` and `step` are seconds."""

    name: str
    start: int
    step: int
    past: list[float]
    future: list[float]

    def mase(self, expected: list[float]) -> list[float]:
        """Returns the mean absolute errors of the next hour and day, in units of the past change within a day."""
        scale = fmean([abs(a - b) for a, b in zip(self.past, self.past[DAY // self.step :])])
        errors = [abs(a - b) for a, b in zip(expected, self.future)]
        return [fmean(errors[: HORIZONS[horizon] // self.step]) / scale for horizon in ("hour", "day")]


def read(path: Path) -> tuple[int, int, list[float]]:
    """Returns start, step and values. The peers need even steps, so a gap repeats the value before it."""
    data = gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
    rows = [line.split(",") for line in data.decode().splitlines()[1:]]
    times = [int(datetime.fromisoformat(row[0] + "+00:00").timestamp()) for row in rows]
    step = median_low([b - a for a, b in zip(times, times[1:])])
    values: list[float] = []
    for time, row in zip(times, rows):
        index = round((time - times[0]) / step)
        values += values[-1:] * (index - len(values))
        values[index:] = [float(row[1])]
    return times[0], step, values


def cases(family: str, first: int) -> list[Case]:
    """Returns ten cases of each series, from the origin number `first`. Origins are in the second half."""
    paths = sorted(Path(__file__).resolve().parent.parent.glob(FAMILIES[family]))
    if not paths:
        raise SystemExit(f"no file matches {FAMILIES[family]}")
    result = []
    for position, path in enumerate(paths):
        start, step, values = read(path)
        half = len(values) // 2
        for number in range(first, first + ORIGINS):
            # Irrational strides spread the origins over the hours and the weekdays.
            fraction = (number * (5**0.5 - 1) / 2 + position * 2**0.5) % 1
            cut = half + int(fraction * (half - DAY // step))
            result.append(Case(f"{path.name}:{cut}", start, step, values[:cut], values[cut:]))
    return result
