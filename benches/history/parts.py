"""The parts of the bench. Each fills one table."""

from collections.abc import Callable

from ..suite.table import Table
from . import charts, panel, rate, size, writes
from .scale import FULL, Scale

PARTS: dict[str, Callable[[Table, Scale], None]] = {
    "size": size.measure,
    "rate": rate.measure,
    "writes": writes.measure,
    "charts": charts.measure,
    "panel": panel.measure,
}


def at_full_scale(part: str) -> Callable[[Table], None]:
    """Returns a part as a bench of the suite."""
    return lambda table: PARTS[part](table, FULL)
