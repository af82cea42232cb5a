#!/usr/bin/env python3
"""Makes the data set of the monitor's thresholds. Usage: thresholds.py PROGRAM FOLDER"""

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from kx import Host  # noqa: E402

# Each metric with its comparison, severity and threshold, and with a value that reaches it.
THRESHOLDS = [
    ("latency", "at_least", "warning", 0.25, 0.3),
    ("stock", "at_most", "critical", 5, 4),
    ("throughput", "at_least", "error", 900, 950),
]
ALERTS = [
    "latency on press is 0.300 s: warning from 0.250 s upwards",
    "stock on press is 4: critical from 5 downwards",
    "throughput on press is 950.0/s: error from 900.0/s upwards",
]


def node(operation, **config):
    return {"type": "EdgeMonitoring", "config": {"operation": operation, **config}}


limits, samples = {}, {}
for metric, comparison, severity, threshold, value in THRESHOLDS:
    limits[metric] = node(
        "set_threshold", metric_type=metric, comparison=comparison, severity=severity, threshold_value=threshold
    )
    samples[metric] = node("record_metric", metric_type=metric, edge_node="press", value=value)
samples["alerts"] = node("get_alerts", edge_node="press") | {"after": list(samples)}

program, folder = (Path(argument).resolve() for argument in sys.argv[1:3])
folder.mkdir(parents=True)
(folder / "host.toml").write_text('[host]\ndata = "data"\n[monitor]\ninterval_s = 0\n')
with Host(str(program), folder, "--config", "host.toml") as host:
    host.do("POST", "/execute", {"workflow": {"format": "2.0", "nodes": limits}})
    host.stop()
(folder / "host.log").unlink()

expected = {
    "kind": "thresholds",
    "formats": {"monitor-thresholds": "1.0"},
    "samples": {"format": "2.0", "nodes": samples},
    "alerts": ALERTS,
}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
