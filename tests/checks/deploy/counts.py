"""Reads the log of the counting flow from stdin, and fails unless each tick was counted once, in order."""

import json
import sys

items = [json.loads(line) for line in sys.stdin if line.endswith("\n")]
counts = [item["count"] for item in items]
wrong = [(place, count) for place, count in enumerate(counts, 1) if place != count]
if wrong or not counts:
    sys.exit(f"of {len(counts)} lines, these have another count: {wrong[:5]}")
