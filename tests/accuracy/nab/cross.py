#!/usr/bin/env python3
"""Cross-validates the threshold of a detector over the groups of files: each group is scored with the threshold that is best
on all others. Profile standard.

Usage: cross.py DETECTIONS_DIR [--cmd './my-detector']      as score.py
"""
import argparse
import json
import os
import statistics

import score

PROFILE = "standard"


def judged(points, reach, count, line):
    """The score of some files at one line of a sweep, and the raw values before normalisation."""
    tp, fn, _ = score.PROFILES[PROFILE]
    reachable, total = sum(reach[f] for f in points), sum(count[f] for f in points)
    silent = -fn * reachable
    gained = score.raw(line, reachable, PROFILE) - silent
    return 100.0 * gained / (tp * total - silent), gained, tp * total - silent


def main():
    a = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    a.add_argument("detections")
    a.add_argument("--cmd")
    o = a.parse_args()
    data = os.path.join(score.HERE, "data")
    with open(os.path.join(score.HERE, "labels.json")) as f:
        labels = json.load(f)
    if o.cmd:
        score.run_online(o.cmd, o.detections, data, labels)
    points, count = score.collect(o.detections, data, labels)
    reach = {f: len({w for _, w, _ in ps if w is not None}) for f, ps in points.items()}
    scores, gained, perfect = [], 0.0, 0.0
    for group in sorted({os.path.dirname(f) for f in points}):
        own = {f: ps for f, ps in points.items() if os.path.dirname(f) == group}
        others = {f: ps for f, ps in points.items() if f not in own}
        reachable = sum(reach[f] for f in others)
        best = max(score.sweep(others), key=lambda line: score.raw(line, reachable, PROFILE))
        if not any(count[f] for f in own):
            continue  # nothing to be found: there is no scale
        value, gain, most = judged(own, reach, count, score.at(score.sweep(own), best[0]))
        scores.append(value)
        gained, perfect = gained + gain, perfect + most
        print("%-24s %7.2f   threshold %.4g of the other groups, %d windows" % (group, value, best[0], sum(count[f] for f in own)))
    print("mean %.2f, standard deviation %.2f over %d groups; all their files together %.2f"
          % (statistics.mean(scores), statistics.stdev(scores), len(scores), 100.0 * gained / perfect))


if __name__ == "__main__":
    main()
