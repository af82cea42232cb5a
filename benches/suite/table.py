"""The samples of one bench, and their table."""

import statistics
from dataclasses import dataclass, field


@dataclass
class Table:
    rounds: int
    samples: dict[str, dict[str, list[float]]] = field(default_factory=dict)
    # Peers that are not installed, by the start of their rows.
    skipped: set[str] = field(default_factory=set)

    def add(self, row: str, cells: dict[str, float]) -> None:
        """Adds one sample for each column of `cells`."""
        for column, value in cells.items():
            self.samples.setdefault(row, {}).setdefault(column, []).append(value)

    def markdown(self) -> str:
        if not self.samples:
            raise RuntimeError("the bench has measured nothing")
        columns = list(dict.fromkeys(column for cells in self.samples.values() for column in cells))
        lines = [f"| | {' | '.join(columns)} |", "|---" * (1 + len(columns)) + "|"]
        for row, cells in self.samples.items():
            lines.append(f"| {row} | {' | '.join(cell(cells.get(column, [])) for column in columns)} |")
        return "\n".join(lines)


def cell(samples: list[float]) -> str:
    """The median to three digits, and half the range with as many decimals."""
    if not samples:
        return ""
    median = float(f"{statistics.median(samples):.3g}")
    spread = float(f"{(max(samples) - min(samples)) / 2:.2g}")
    decimals = sum(0 < abs(median) < limit for limit in (10, 100))
    return f"{median:,.{decimals}f}" + (f" ±{spread:,.{decimals}f}" if len(samples) > 1 else "")
