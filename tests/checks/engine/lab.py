"""Runs documents in every mode: each runtime, killed and resumed, on a host, as a flow, and converted."""

import json
import os
import pathlib
import random
import shutil
import subprocess
import tempfile
import threading
import time

import elsewhere
import flows

LIMIT = 60


class Lab:
    """Runs each document in a separate folder."""

    def __init__(self, program, folder):
        self.program, self.folder, self.runs = str(pathlib.Path(program).resolve()), pathlib.Path(folder), 0
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith("KAILASH_")}
        self.redis = elsewhere.Redis(folder)

    def close(self):
        self.redis.close()

    def place(self, case):
        place = pathlib.Path(tempfile.mkdtemp(dir=self.folder))
        (place / "flow.json").write_text(json.dumps(case["document"], ensure_ascii=False))
        for name, content in case.get("files", {}).items():
            (place / name).write_text(content, newline="")
        return place

    def command(self, case, runtime, *more):
        words = [self.program, "run", "flow.json", "--json", "--events", "--runtime", runtime, *more]
        if case.get("policy"):
            words += ["--on-failure", case["policy"].replace("_", "-")]
        for name, value in (case.get("params") or {}).items():
            words += ["--param", f"{name}={json.dumps(value)}"]
        return words

    def run(self, words, place, kill_after=None):
        """Returns a run's report (none if killed) and events. `kill_after` is an event number, or a node whose first event triggers the kill."""
        self.runs += 1
        printed, lines = place / "report", []
        with (
            printed.open("wb") as out,
            subprocess.Popen(words, cwd=place, env=self.environment, stdout=out, stderr=subprocess.PIPE) as process,
        ):
            limit = threading.Timer(LIMIT, process.kill)
            limit.start()
            for line in process.stderr:
                lines.append(line)
                if isinstance(kill_after, str) and f'"unit":"{kill_after}"'.encode() in line:
                    # By then the journal holds the results that precede that node.
                    time.sleep(0.1)
                    process.kill()
                elif isinstance(kill_after, int) and len(lines) > kill_after:
                    process.kill()
            ended = process.wait()
            in_time = limit.is_alive()
            limit.cancel()
        events = [json.loads(line) for line in lines if line.startswith(b'{"v"') and line.endswith(b"}\n")]
        try:
            return json.loads(printed.read_bytes()), events
        except ValueError:
            if ended < 0 and kill_after is not None and in_time:
                return None, events
            output = b"".join(lines)[-600:].decode(errors="replace")
            return {"status": f"no report, exit status {ended}", "stderr": output}, events


def left(place, case):
    """The files that nodes wrote. A killed node may leave a partial file, whose name starts with a dot."""
    own = {"flow.json", "flow.yaml", "report", "journal", *case.get("files", {})}
    names = [path for path in sorted(place.iterdir()) if path.name not in own and path.name[0] != "."]
    return {path.name: path.read_bytes().decode() for path in names}


def observe(lab, case, seed, count, local_only=False):
    """Runs a case in several modes; the results are pairs of a name and (report, files, events)."""
    dice, found = random.Random(f"run {seed}"), []
    if case.get("signals"):
        # Only a host can receive signals.
        for _ in range(1 if local_only else 2):
            place = lab.place(case)
            report = elsewhere.hosted(lab, case, place, dice)
            count["hosts restarted"] += report.get("restarts", 0)
            found.append(("host", (report, left(place, case), None)))
            shutil.rmtree(place)
        return found
    for runtime in ("local", "parallel"):
        more = ["--max-concurrency", str(dice.choice([1, 2, 8]))] if dice.random() < 0.3 else []
        place = lab.place(case)
        report, events = lab.run(lab.command(case, runtime, *more), place)
        found.append((runtime, (report, left(place, case), events)))
        shutil.rmtree(place)
        if local_only or report.get("status") not in ("completed", "failed"):
            return found
    if "flow" in case:
        place = lab.place({**case, "document": flows.document(case)})
        more = ["--isolate", "process"] if dice.random() < 0.2 else []
        words = [lab.program, "flow", "run", "flow.json", "--json", "--quiet", "--keep", ".links", *more]
        printed, _ = lab.run(words, place)
        found.append(("flow", (flows.report(printed, case) if "results" in printed else printed, left(place, case), None)))
        shutil.rmtree(place)
    if lab.redis.url and dice.random() < 0.15:
        place = lab.place(case)
        report, events = lab.redis.run(lab, case, place)
        count["distributed"] += 1
        found.append(("distributed", (report, left(place, case), events)))
        shutil.rmtree(place)
    if "kill" in case or dice.random() < 0.35:
        place = lab.place(case)
        report, wrong, kills, resumed = crash(lab, case, place, len(found[0][1][2]), dice)
        count["killed"] += kills
        count["resumed"] += resumed
        if report:
            found.append(("resumed" if resumed else "journal", (report, left(place, case), wrong)))
        shutil.rmtree(place)
    if dice.random() < 0.12:
        # Not to an SDK form, which implies the SDK's defaults, such as its CSV line endings.
        place, form = lab.place(case), "own"
        subprocess.run(
            [lab.program, "convert", "flow.json", "--to", form, "-o", "flow.yaml"],
            cwd=place,
            env=lab.environment,
            capture_output=True,
            check=False,
        )
        report, _ = lab.run([word.replace("flow.json", "flow.yaml") for word in lab.command(case, "local")], place)
        found.append((f"as {form}", (report, left(place, case), None)))
        shutil.rmtree(place)
    return found


def crash(lab, case, place, events, dice):
    """Kills a run one or more times and resumes it. Returns the report, any problem with the events, the number of kills,
    and whether the run was resumed."""
    journal, runtimes, kills, wrong = ["--journal", "journal"], ["local", "parallel"], 0, None
    words, last, done = lab.command(case, dice.choice(runtimes), *journal), -1, set()
    for whole in [False] * (1 if "kill" in case else dice.choice([1, 1, 2, 3])) + [True]:
        report, seen = lab.run(words, place, None if whole else case.get("kill") or dice.randrange(events + 2))
        if any(event["seq"] <= last for event in seen):
            wrong = f"the number of an event is used again: {seen[0]}"
        last = max([last, *(event["seq"] for event in seen)])
        again = done & {event.get("unit") for event in seen if event["type"] == "node.started"}
        if again:
            wrong = f"run again though the journal had the answer: {sorted(again)}"
        if report:
            break
        kills += 1
        kept = subprocess.run(
            [lab.program, "runs", *journal, "events", "last"],
            cwd=place,
            env=lab.environment,
            capture_output=True,
            check=False,
        )
        kept = [json.loads(line) for line in kept.stdout.splitlines()]
        done = {event["unit"] for event in kept if event["type"] == "done"}
        if kept:
            words = [lab.program, "resume", "last", "--json", "--events", "--runtime", dice.choice(runtimes), *journal]
        else:
            words, last = lab.command(case, dice.choice(runtimes), *journal), -1
    if report["status"] == "refused" and report["errors"][0]["code"] == "run.ended":
        report = None
    return report, wrong, kills, words[1] == "resume"
