"""How much work each part does."""

from dataclasses import dataclass
from pathlib import Path

ACCURACY = Path(__file__).parents[2] / "tests/checks/accuracy"


@dataclass(frozen=True)
class Scale:
    # The items of 1,000 values that `rate` stores.
    rate_items: int
    # SQLite gets fewer in `rate` and `writes`, because it may write a page for each sample.
    sqlite_items: int
    # The length of the runs in real time, in `writes` and `panel`.
    seconds: int
    # The items of the long run of `writes`, and how many of them it sends in a second.
    written_items: int
    speedup: int
    # The days of the two charts.
    chart_days: tuple[int, int]
    # The folder whose `data` has the families of series for `size`.
    board: Path = ACCURACY / "series"


# A seal follows about 525 items, and eight seals are merged. The long run of `writes` includes that merge.
FULL = Scale(rate_items=30_000, sqlite_items=1000, seconds=30, written_items=4400, speedup=40, chart_days=(7, 365))
SMALL = Scale(rate_items=200, sqlite_items=50, seconds=5, written_items=100, speedup=10, chart_days=(1, 2))
