"""The window of keyed.rs in Bytewax, on one worker and without recovery."""

import time
from datetime import UTC, datetime, timedelta
from typing import Any

from bytewax import operators, testing  # type: ignore[import-not-found]
from bytewax.dataflow import Dataflow  # type: ignore[import-not-found]
from bytewax.operators import windowing  # type: ignore[import-not-found]

KEYS = 100_000
ITEMS = 12 * KEYS
START = datetime(2026, 1, 1, tzinfo=UTC)


def reading(number: int) -> dict[str, Any]:
    return {"key": str(number % KEYS), "at": START + timedelta(seconds=number // (KEYS // 10)), "value": number % 100}


def main() -> None:
    flow = Dataflow("window")
    items = operators.input("source", flow, testing.TestingSource(map(reading, range(ITEMS)), batch_size=10_000))
    keyed = operators.key_on("key", items, lambda item: item["key"])
    # A clock that does not move, so that only the times of the items close windows.
    clock = windowing.EventClock(lambda item: item["at"], timedelta(0), lambda: START, lambda _: None)
    minutes = windowing.TumblingWindower(timedelta(seconds=60), START)
    sums = windowing.fold_window(
        "sum", keyed, clock, minutes, int, lambda total, item: total + item["value"], int.__add__, ordered=False
    )
    windows: list[object] = []
    operators.output("count", sums.down, testing.TestingSink(windows))
    started = time.perf_counter()
    testing.run_main(flow)
    elapsed = time.perf_counter() - started
    assert len(windows) == ITEMS // 6, len(windows)
    print(f"  {'Bytewax':<10} {ITEMS / elapsed:>10.0f} items/s")


if __name__ == "__main__":
    main()
