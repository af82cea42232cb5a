"""Chooses the constants of the detector, and shows what they and its parts are worth.

choose     tries random points of GRID, and takes for each constant its median among the best tenth. It scores each
           family with the choice from the others, and prints the choice from all for anomaly/tuning.rs. Families that
           only --series has never take part in a choice.
ablate     scores the detector without each part, and each method alone.
rivals     scores spectral residuals and a random cut forest, alone and as a further part. Needs numpy and krcf.
ordinary   counts the alarms in generated series, with seeds that no choice has used.
"""

from __future__ import annotations

import argparse
import json
import random
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timezone
from pathlib import Path
from statistics import mean, median_low

import boards

GRID = {
    "spike_margin": [5.5, 6, 6.5, 7, 7.5],
    "burst_margin": [4, 4.5, 5, 5.5, 6],
    "season_margin": [5, 6, 7, 8, 9],
    "offset_margin": [4, 4.5, 5, 5.5, 6],
    "level_margin": [4, 5, 6, 7],
    "shape_margin": [3, 3.5, 4, 4.5],
    "burst_window": [3, 4, 6],
    "level_window": [5, 10, 20],
    "shape_window": [24, 32, 40],
    "baseline_window": [150, 300, 600],
    "clip_spreads": [4, 6, 9],
    "learning_rate": [0.03, 0.1, 0.3],
    "cluster_length": [8, 12, 16, 24],
    "cluster_windows": [1, 1.5, 2],
    "cluster_stretch": [1, 2, 4],
    "prior_excess": [0.16, 0.2, 0.24],
    "prior_peaks": [8, 16, 24, 32],
    "single_prior_peaks": [3, 6, 12],
    "excess_cap": [3, 5, 8],
    "precedent_slack": [1.2, 1.4, 1.6],
    "resolution_steps": [4, 6, 8],
    "profile_noise": [0.4, 0.8, 1.6],
    "flat_factor": [2, 3, 5],
    "excursion_spreads": [4, 5, 6],
    "incident_pause": [8, 16, 32],
}
TRIALS = 200
VIEWS = [name for name in GRID if name.endswith("_margin")]
# The constants that turn a part off when they are huge.
PARTS = [*VIEWS, "flat_factor", "excursion_spreads", "rate_evidence"]
METHODS = {
    "linear forecast": ["spike_margin", "burst_margin"],
    "seasonal profile": ["season_margin", "offset_margin"],
    "matrix profile": ["shape_margin"],
}
EXAMPLE = "cargo run --release --locked --quiet -p kailash-insights --features tune-detector --example detector-board"


@dataclass
class Trial:
    constants: dict[str, float]
    families: dict[str, boards.Tally]
    alarms: list[list[int]]
    # The rows of the alarms in each generated series, by kind.
    ordinary: dict[str, list[list[int]]]
    spikes: list[bool]

    def merit(self, families: set[str]) -> float:
        """Both scores, less a point for 10 false alarms, and 3 for each one too many in an ordinary series."""
        totals = [boards.total(board, [self.families[name] for name in families]) for board in boards.BOARDS]
        # 30,000 values may have three alarms, of which half fall into the 5,000 of a trial.
        excess = sum(max(0, mean(map(len, runs)) - 1.5) for kind, runs in self.ordinary.items() if kind != "steps")
        return sum(score - false_alarms / 10 for score, false_alarms in totals) - 3 * excess


class Detector:
    def __init__(self, command: str, all_series: list[boards.Series]) -> None:
        self.process = subprocess.Popen(command.split(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.all_series = all_series
        self.use_values(series.values for series in all_series)

    def use_values(self, all_values: Iterable[list[float]]) -> None:
        self.unsent: list | None = [
            [(int(at.replace(tzinfo=timezone.utc).timestamp() * 1e6), value) for at, value in zip(series.times, values)]
            for series, values in zip(self.all_series, all_values)
        ]

    def run(self, constants: dict, grade: str = "Deep", values: int = 0, seeds: Iterable[int] = ()) -> Trial:
        request = {"series": self.unsent, "grade": grade, "constants": constants, "values": values, "seeds": [*seeds]}
        self.unsent = None
        print(json.dumps(request), file=self.process.stdin, flush=True)
        reply = json.loads(self.process.stdout.readline())
        return Trial(constants, boards.tally(self.all_series, reply["alarms"]), **reply)


def without(parts: Iterable[str]) -> dict[str, float]:
    return dict.fromkeys(parts, 1e9)


def choose(detector: Detector) -> None:
    draw = random.Random(1)
    points = [{name: draw.choice(values) for name, values in GRID.items()} for _ in range(TRIALS)]
    trials = [detector.run(point, values=5000, seeds=[0]) for point in points]
    families = trials[0].families
    own = {name for name in families if families[name].board == "nab"}
    own |= {folder.name for folder in (boards.ACCURACY / "series/data").iterdir()} & set(families)

    def choice(names: set[str]) -> dict[str, float]:
        best = sorted(trials, key=lambda trial: -trial.merit(names))[: TRIALS // 10]
        return {name: median_low(trial.constants[name] for trial in best) for name in GRID}

    for grade in ("Deep", "Fast"):
        left_out = {name: detector.run(choice(own - {name}), grade).families[name] for name in families}
        boards.report(f"{grade}, each family left out", left_out)
        print(f"{grade}, chosen on all: {boards.summary(detector.run(choice(own), grade).families)}")
    for board in boards.BOARDS:
        scores = sorted(boards.total(board, trial.families.values())[0] for trial in trials)
        print(f"{board} at random points of the grid: {scores[0]:.1f} to {scores[-1]:.1f}, mean {mean(scores):.1f}")
    print("\n".join(f"{name}: {float(value)}," for name, value in choice(own).items()))


def ablate(detector: Detector) -> None:
    variants = {"all parts": []} | {f"without {part.split('_')[0]}": [part] for part in PARTS}
    variants |= {f"only {method}": set(PARTS) - set(parts) for method, parts in METHODS.items()}
    for title, parts in variants.items():
        trial = detector.run(without(parts), values=3000, seeds=[1, 2])
        print(f"{title:24}{boards.summary(trial.families)}   spikes of 10 deviations {mean(trial.spikes):4.0%}")


def rivals(detector: Detector) -> None:
    from rivals import RIVALS

    def add_incidents(rows: list[int], further: list[int]) -> list[int]:
        merged = sorted(rows + further)
        return [row for before, row in zip([-16, *merged], merged) if row - before >= 16]

    ours = detector.run({}).alarms
    for name, measure in RIVALS.items():
        scores = [measure(series.values) for series in detector.all_series]
        # The view below needs two high values in a row.
        detector.use_values(list(map(max, own, own[:1] + own)) for own in scores)
        for margin in (2, 3, 4, 6):
            # This leaves only a tail, which judges the rival's score as it judges any view.
            trial = detector.run(without(PARTS) | {"level_margin": margin, "level_window": 1.01})
            both = boards.tally(detector.all_series, map(add_incidents, ours, trial.alarms))
            print(f"{name}, margin {margin}: {boards.summary(trial.families)}; added: {boards.summary(both)}")


def ordinary(detector: Detector) -> None:
    for grade in ("Deep", "Fast"):
        print(f"{grade}: alarms in the first, second and third 10,000 values, and their mean")
        for kind, runs in detector.run({}, grade, 30_000, range(100, 105)).ordinary.items():
            rates = [sum(row // 10_000 == part for rows in runs for row in rows) / len(runs) for part in range(3)]
            print(f"  {kind:16}", *(f"{rate:5.2f}" for rate in [*rates, mean(rates)]))


def main() -> None:
    jobs = {job.__name__: job for job in (choose, ablate, rivals, ordinary)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", choices=jobs, nargs="?", default="choose")
    parser.add_argument("--series", type=Path, default=boards.ACCURACY / "series", help="another series board")
    parser.add_argument("--cmd", default=EXAMPLE, help="the command that starts the example detector-board")
    options = parser.parse_args()
    detector = Detector(options.cmd, boards.load(options.series))
    with detector.process:
        jobs[options.job](detector)


if __name__ == "__main__":
    main()
