"""Watches the temperatures of machines. Nothing here knows of Kailash."""

import enum
import math
from dataclasses import dataclass
from typing import Optional


class Band(enum.Enum):
    COLD = "cold"
    NOMINAL = "nominal"
    HOT = "hot"


@dataclass
class Reading:
    machine: str
    minute: int
    celsius: float


class Sensors:
    """Stands in for the sensors. Its position is state, so it resumes after a crash."""

    def __init__(self, machines: int, minutes: int) -> None:
        self.machines = machines
        self.minutes = minutes
        self.count = 0

    def loop(self) -> Optional[Reading]:
        minute, number = divmod(self.count, self.machines)
        if minute == self.minutes:
            return None
        self.count += 1
        return Reading(f"press-{number + 1}", minute, round(60 + 35 * math.sin(minute / (7 + number) + number), 1))


def classify(reading: Reading, cold: float, hot: float) -> tuple[Reading, Band]:
    if reading.celsius < cold:
        return reading, Band.COLD
    return reading, Band.HOT if reading.celsius > hot else Band.NOMINAL


class ChangeDetector:
    """Reports when a machine enters another band. Each machine has its own attributes."""

    def __init__(self) -> None:
        self.band = Band.NOMINAL
        self.changes = 0

    def loop(self, item: tuple[Reading, Band]) -> Optional[dict[str, object]]:
        reading, band = item
        if band is self.band:
            return None
        self.band = band
        self.changes += 1
        return {"machine": reading.machine, "minute": reading.minute, "band": band, "change": self.changes}
