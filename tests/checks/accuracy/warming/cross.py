"""Fits the prior and chooses the warming settings on one trace, and reports the other, in both directions.

The four conditions: cold_min below that of hybrid240, p75_app no higher, and waste_eq and waste_mem at most 80.
Among the settings of GRID that meet p75_app, the one with the widest margin in its worst other condition wins.
The defaults are the prior and the choice of trace_a.csv. Their prior is rounded, so their figures may differ a little.

Each report also counts the random halves of the applications in which the conditions hold.
"""

from __future__ import annotations

import argparse
import itertools
import json
import random
import shlex
import subprocess
from pathlib import Path

import policies

# Fields of `Tuning` that do not affect the prior, so one fit serves the whole grid.
GRID: dict[str, list[float]] = {
    "price": [0.025, 0.03, 0.035, 0.042],
    "rare_idle": [0, 15, 30, 60],
    "settled": [6, 12],
    "gain": [6, 12],
}
MAX_WASTE = 80
COLUMNS = ("cold_min", "p75_app", "waste_eq", "waste_mem")
COMMAND = "cargo run --release --locked --quiet -p kailash-insights --features learn-prior --example replay-warming"

Applications = dict[str, tuple[float, list[tuple[int, int]]]]
Figures = dict[str, float]
Tuning = dict[str, float]


class Trace:
    """The uses of some applications, and the figures of hybrid240 on them."""

    def __init__(self, name: str, apps: Applications, minutes: int) -> None:
        self.name = name
        self.apps = apps
        self.minutes = minutes
        self.baseline = policies.simulate(apps, minutes, policies.Fixed(10))
        self.rival = self.measure(policies.Hybrid(240))

    def uses(self, names: list[str]) -> list[tuple[int, int, int]]:
        """Returns key, minute and count in time order, and within a minute in the order of `names`."""
        uses = [(key, minute, count) for key, name in enumerate(names) for minute, count in self.apps[name][1]]
        return sorted(uses, key=lambda use: use[1])

    def random_half(self, seed: int) -> Trace:
        names = random.Random(seed).sample(sorted(self.apps), len(self.apps) // 2)
        return Trace(self.name, {name: self.apps[name] for name in names}, self.minutes)

    def measure(self, policy: policies.Hybrid | DecisionList) -> Figures:
        return policies.measure(policies.simulate(self.apps, self.minutes, policy), self.baseline)

    def conditions(self, figures: Figures) -> dict[str, bool]:
        met = {
            "cold_min": figures["cold_min"] < self.rival["cold_min"],
            "p75_app": figures["p75_app"] <= self.rival["p75_app"],
            "waste_eq": figures["waste_eq"] <= MAX_WASTE,
            "waste_mem": figures["waste_mem"] <= MAX_WASTE,
        }
        return {**met, "all": all(met.values())}


class DecisionList:
    """A policy for the simulator that returns recorded decisions in order."""

    def __init__(self, decisions: list[list[int]]) -> None:
        self.decisions = iter(decisions)

    def after(self, *_use: object) -> list[int]:
        return next(self.decisions)


def learn(program: subprocess.Popen[str], trace: Trace) -> None:
    # `learn-prior` numbers the applications in the order of the file.
    request = {"learn": {"uses": trace.uses(list(trace.apps)), "end": trace.minutes}}
    print(json.dumps(request), file=program.stdin, flush=True)


def score(program: subprocess.Popen[str], trace: Trace, tuning: Tuning) -> Figures:
    # The simulator visits the applications by name.
    request = {"replay": {"uses": trace.uses(sorted(trace.apps)), "tuning": tuning}}
    print(json.dumps(request), file=program.stdin, flush=True)
    return trace.measure(DecisionList(json.loads(program.stdout.readline())))


def choose(program: subprocess.Popen[str], trace: Trace) -> Tuning:
    def rank(tuning: Tuning) -> tuple[bool, float]:
        figures = score(program, trace, tuning)
        cold = figures["cold_min"] / trace.rival["cold_min"]
        waste = max(figures["waste_eq"], figures["waste_mem"]) / MAX_WASTE
        # p75_app moves in large steps, so its margin says little.
        return not trace.conditions(figures)["p75_app"], max(cold, waste)

    return min((dict(zip(GRID, values)) for values in itertools.product(*GRID.values())), key=rank)


def report(program: subprocess.Popen[str], trace: Trace, tuning: Tuning, halves: int) -> None:
    figures = score(program, trace, tuning)
    print(f"  {trace.name}:", ", ".join(f"{name} {figures[name]:.2f} ({trace.rival[name]:.2f})" for name in COLUMNS))
    met = [half.conditions(score(program, half, tuning)) for half in map(trace.random_half, range(halves))]
    counts = ", ".join(f"{name} {sum(row[name] for row in met)}" for name in (*COLUMNS, "all"))
    print(f"    met in {halves} random halves: {counts}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cmd", default=COMMAND, help="command that starts the example replay-warming")
    parser.add_argument("--halves", type=int, default=40, help="number of random halves of each trace")
    options = parser.parse_args()
    traces = [Trace(name, *policies.load(Path(__file__).with_name(name))) for name in ("trace_a.csv", "trace_b.csv")]
    command = shlex.split(options.cmd)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        print("defaults, with the figures of hybrid240 in brackets")
        for trace in traces:
            report(program, trace, {}, options.halves)
        for training in traces:
            learn(program, training)
            tuning = choose(program, training)
            print(f"prior and settings from {training.name}: {tuning}")
            for trace in traces:
                report(program, trace, tuning, options.halves)


if __name__ == "__main__":
    main()
