"""Runs random workflow documents and compares the results with the reference model and across modes.

    run.py PROGRAM [SEEDS]      SEEDS is a count (default 200), or FIRST:LAST
    run.py PROGRAM --case FILE  one case, as generate.py prints it or as a difference was saved

Each document is run with the runtimes local and parallel, and some with a journal: killed at some event, resumed, perhaps killed again.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import sys
import tempfile
import time

import generate
import model
from expressions import Unsure
from judge import judge, reduce
from lab import Lab


def count_features(case, count):
    def walk(document):
        for node in document["nodes"].values():
            count[f"node {node['type']}"] += 1
            for option in set(node) - {"type", "config"}:
                count[f"option {option}"] += 1
            if isinstance(node.get("config", {}).get("workflow"), dict):
                walk(node["config"]["workflow"])
        for connection in document["connections"]:
            count["cycles"] += bool(connection.get("cycle"))
            count["cycles in cycles"] += bool((connection.get("cycle") or {}).get("parent"))
            count["streams"] += bool(connection.get("stream"))
            count["dot paths"] += model.ends(connection["from"], "output")[1].count(".") > 0

    walk(case["document"])
    count["run parameters"] += len(case.get("params") or {})
    count["flows"] += "flow" in case
    count["signals sent"] += len(case.get("signals", {}))
    count["policy " + str(case["document"].get("on_failure") or case.get("policy"))] += 1


def show(lab, seed, case, different, options, found):
    """Prints the first difference of each kind."""
    kind, text = different
    if kind in found:
        return
    if options.reduce:
        case = reduce(lab, case, seed, kind)
        text = (judge(lab, case, seed) or different)[1]
    shown = json.dumps(case, ensure_ascii=False)
    print(f"{kind} (seed {seed}): {model.FAULTS.get(kind, '')}\n  {text[:1500]}\n  {shown[:1500]}\n", flush=True)
    if options.save:
        pathlib.Path(options.save, f"{seed}.json").write_text(json.dumps(case, indent=1, ensure_ascii=False))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("seeds", nargs="?", default="200")
    parser.add_argument("--case", help="a file with one case")
    parser.add_argument("--minutes", type=float, default=40)
    parser.add_argument("--jobs", type=int, default=8, help="how many documents are under test at a time")
    parser.add_argument("--reduce", action="store_true", help="make the first case of each difference small")
    parser.add_argument("--save", help="a folder for the cases with differences")
    options = parser.parse_args()
    first, _, last = options.seeds.rpartition(":")
    seeds = range(int(first or 0), int(last))
    if options.case:
        cases = [("of the file", json.loads(pathlib.Path(options.case).read_text()))]
    else:
        # Run the minimal regression cases first.
        known = json.loads(pathlib.Path(__file__).with_name("smallest.json").read_text())
        cases = itertools.chain((("smallest", case) for case in known), ((seed, generate.case(seed)) for seed in seeds))
    count, found, end = collections.Counter(), {}, time.monotonic() + options.minutes * 60
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Lab(options.program, folder)) as lab:
        def judged(numbered):
            seed, case = numbered
            if time.monotonic() > end:
                return None
            try:
                return seed, case, judge(lab, case, seed, count)
            except Unsure:
                count["left out, since the documentation is silent"] += 1
                return None

        with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
            for seed, case, different in filter(None, pool.map(judged, cases)):
                count["documents"] += 1
                count_features(case, count)
                if different:
                    show(lab, seed, case, different, options, found)
                    count["differences"] += 1
                    found.setdefault(different[0], []).append(seed)
        count["runs"] = lab.runs
    for kind, seeds in found.items():
        print(f"{len(seeds)} times {kind}: seeds {', '.join(map(str, seeds[:12]))}")
    print(json.dumps(count, indent=1))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
