#!/usr/bin/env python3
"""Measures how many times faster than real time `kailash flow replay` runs a sensor flow.

    benches/replay/run.py target/release/kailash [SECONDS]

It records 100 readings a second from ten sensors, for 30 seconds by default. The figure is the recorded time divided by
the median time of five replays, each with the start of its process.
"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

FLOW = """\
format: "2.0"
name: ovens
nodes:
  clock: { type: Timer, config: { every: 0.01 } }
  read:
    type: Expression
    from: clock
    config: { expression: "{'oven': item.tick % 10, 'at': item.at, 'celsius': 150 + item.tick // 10 % 70}" }
  hot: { type: Alarm, from: read, config: { key: oven, time: at, when: celsius > 200, for: 1s } }
  means:
    type: Window
    from: read
    config: { key: oven, time: at, length: 5s, metrics: { celsius: { op: mean, field: celsius } } }
  alarms: { type: JSONLinesLog, from: hot.raised, config: { folder: alarms } }
  history: { type: JSONLinesLog, from: means.windows, config: { folder: history } }
"""


def main() -> None:
    program = Path(sys.argv[1]).resolve()
    seconds = int(sys.argv[2]) if sys.argv[2:] else 30
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "flow.yaml").write_text(FLOW)
        record = ["flow", "record", "--flow", "flow.yaml", "--to", "rec", "--for", f"{seconds}s"]
        subprocess.run([program, *record], cwd=folder, check=True)
        times = []
        for _ in range(5):
            started = time.perf_counter()
            report = subprocess.check_output(
                [program, "flow", "replay", "rec", "--flow", "flow.yaml", "--json"], cwd=folder
            )
            times.append(time.perf_counter() - started)
    compared = sum(link["same"] for link in json.loads(report)["links"])
    median = statistics.median(times)
    print(f"replay: {compared} items compared in {median:.3f} s, {seconds / median:.0f} times real time")


if __name__ == "__main__":
    main()
