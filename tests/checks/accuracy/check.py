"""Fails if the warming policy or the allocator has regressed. Reads the --json output of the scorers."""
import json
import sys

# The least GPU allocation in percent, at 130 % demand with seed 42. Both are above what FGD reaches.
MIN_ALLOCATION = {"gpuspec25": 95.8, "multigpu40": 97.0}
MAX_WASTE = {"trace_a.csv": 80, "trace_b.csv": 85}

rows = [json.loads(line) for line in sys.stdin if line.strip()]
worse = []
for row in rows:
    if "alloc_at_130" in row:
        print(f"{row['trace']}: {row['alloc_at_130']:.2f} % of the GPU capacity is allocated")
        worse += [row] if row["alloc_at_130"] < MIN_ALLOCATION[row["trace"]] else []
    elif row["policy"] == "cmd":
        rival = next(r for r in rows if r.get("trace") == row["trace"] and r["policy"] == "hybrid240")
        figures = ", ".join(f"{name} {row[name]:.2f} ({rival[name]:.2f})" for name in ("cold_min", "p75_app", "waste_eq", "waste_mem"))
        print(f"{row['trace']}: {figures}, in brackets those of hybrid240")
        is_worse = row["cold_min"] >= rival["cold_min"] or row["p75_app"] > rival["p75_app"] or max(row["waste_eq"], row["waste_mem"]) > MAX_WASTE[row["trace"]]
        worse += [row] if is_worse else []
sys.exit(f"regression: {worse}" if worse else 0)
