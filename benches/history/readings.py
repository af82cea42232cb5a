"""Generates the readings of ten machines with 1,000 sensors each. They take turns, with one item a second."""

import json
import random
import time
from collections.abc import Iterator
from itertools import accumulate

MACHINES = 10
VALUES = 1000
DAY = 86_400


def midnight() -> int:
    """Returns the start of this day in UTC."""
    return int(time.time()) // DAY * DAY


def walk(steps: int, seed: int) -> list[float]:
    """Returns values with two decimals that drift like a temperature. Constant ones would flatter each compression."""
    rng = random.Random(seed)
    hundredths = accumulate(rng.choices(range(-20, 21), k=steps - 1), initial=rng.randrange(2000, 30_000))
    return [value / 100 for value in hundredths]


class Readings:
    """The same `count` items in the format of each store."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.start = midnight() - DAY

        # The machines share their values to save time. Each store compresses those of a series alone, so none gains.
        walks = [walk(count // MACHINES + 1, sensor) for sensor in range(VALUES)]
        rows = ({f"v{sensor}": value for sensor, value in enumerate(row)} for row in zip(*walks))
        self.fields = [json.dumps(row, separators=(",", ":"))[1:-1] for row in rows]

    def items(self) -> Iterator[tuple[str, int, str]]:
        for number in range(self.count):
            yield f"m{number % MACHINES}", self.start + number, self.fields[number // MACHINES]

    def json_lines(self) -> Iterator[bytes]:
        for machine, second, fields in self.items():
            yield f'{{"name":"{machine}","time":{second},{fields}}}\n'.encode()

    def influx_lines(self) -> Iterator[bytes]:
        """Of the formats of VictoriaMetrics, the line protocol of InfluxDB has many values with one time."""
        for machine, second, fields in self.items():
            pairs = fields.replace('"', "").replace(":", "=")
            yield f"{machine} {pairs} {second * 10**9}\n".encode()
