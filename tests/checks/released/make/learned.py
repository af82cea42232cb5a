#!/usr/bin/env python3
"""Makes the data set of a fitted warming prior and of a function with an entry.

Usage: learned.py PROGRAM REPLAY_WARMING FOLDER, where REPLAY_WARMING is the built example `replay-warming`.
Build both at the commit that added the data set: only a build that accepts a fit to trace B stores a fitted prior.
"""

import json
import subprocess
import sys
from pathlib import Path

RELEASED = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(RELEASED / "lib"), str(RELEASED.parent / "accuracy/warming")]
import policies  # noqa: E402
from kx import Host, kailash  # noqa: E402

METRICS = {"nodes": {"warming": {"type": "EdgeWarming", "config": {"operation": "get_metrics"}}}, "format": "1.0"}

program, replay, folder = (Path(argument).resolve() for argument in sys.argv[1:4])
folder.mkdir(parents=True)
(folder / "host.toml").write_text('[host]\ndata = "data"\n[monitor]\ninterval_s = 0\n')
(folder / "sensors.py").write_text("def process_sensor(celsius):\n    return celsius * 2\n")
with Host(str(program), folder, "--config", "host.toml") as host:
    url = f"http://127.0.0.1:{host.port}"
    kailash(str(program), "fn", "deploy", "sensors.py", "--entry", "process_sensor", "--url", url, cwd=folder)
    host.stop()
(folder / "host.log").unlink()

# A host needs hours of uses for a fit, so they are replayed from a trace.
for file in (folder / "data/warming").iterdir():
    file.unlink()
apps, _ = policies.load(RELEASED.parent / "accuracy/warming/trace_b.csv")
uses = [(key, minute, count) for key, name in enumerate(sorted(apps)) for minute, count in apps[name][1]]
request = {"save": {"uses": sorted(uses, key=lambda use: use[1]), "folder": str(folder / "data/warming")}}
subprocess.run([replay], input=json.dumps(request), text=True, check=True)

expected = {"kind": "learned", "formats": {"warming": "1.1", "rollouts": "1.4"}, "metrics": METRICS}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
