"""Multi-process runs: workers on Redis, and a host that receives signals."""

import json
import shutil
import socket
import subprocess
import time
import urllib.error
import urllib.request

LIMIT = 60


def free_port():
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        return taken.getsockname()[1]


class Redis:
    """A Redis server on a free port of this machine, for as long as the tool runs; `url` is None without `redis-server`."""

    def __init__(self, folder):
        program = shutil.which("redis-server")
        self.process, self.url, self.prefixes = None, None, 0
        if program:
            port = free_port()
            words = [program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder)]
            self.process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            until(lambda: not socket.socket().connect_ex(("127.0.0.1", port)))
            self.url = f"redis://127.0.0.1:{port}"

    def run(self, lab, case, place):
        """Runs a case with the `distributed` runtime and a dedicated worker."""
        self.prefixes += 1
        options = ["--redis", self.url, "--prefix", f"engine{self.prefixes}"]
        words = [lab.program, "worker", *options]
        with subprocess.Popen(words, cwd=place, env=lab.environment, stderr=subprocess.DEVNULL) as worker:
            try:
                return lab.run(lab.command(case, "distributed", *options), place)
            finally:
                worker.terminate()

    def close(self):
        if self.process:
            self.process.terminate()
            self.process.wait()


def until(holds):
    end = time.monotonic() + LIMIT
    while not holds():
        if time.monotonic() > end:
            raise TimeoutError("it took too long")
        time.sleep(0.01)


class Host:
    """A host with the data of one case. It may be killed and started again."""

    def __init__(self, lab, place, runtime):
        self.lab, self.place, self.runtime, self.process = lab, place, runtime, None
        self.start()

    def start(self):
        self.url = f"http://127.0.0.1:{free_port()}"
        words = [self.lab.program, "serve", "--data", ".host", "--listen", self.url[7:], "--set", "runs.max_crashes=0"]
        words += ["--set", f"runs.runtime={self.runtime}"]
        self.process = subprocess.Popen(
            words, cwd=self.place, env=self.lab.environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        until(lambda: self.ask("/ready") is not None)

    def end(self, kill=False):
        (self.process.kill if kill else self.process.terminate)()
        self.process.wait()

    def ask(self, path, body=None):
        """Returns the JSON response, or None if there is none or the request is rejected."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=LIMIT) as answer:
                return json.loads(answer.read() or b"{}")
        except (urllib.error.URLError, OSError, ValueError):
            return None


def hosted(lab, case, place, dice):
    """Runs a case on a host and sends its signals; may kill or stop the host between them."""
    host = Host(lab, place, dice.choice(["local", "parallel"]))
    try:
        document = {**case["document"], **({"on_failure": case["policy"]} if case.get("policy") else {})}
        inputs = {}
        for name, value in (case.get("params") or {}).items():
            node, _, inner = name.partition(".")
            inputs |= {node: {**inputs.get(node, {}), inner: value}} if inner else {name: value}
        begun = host.ask("/execute", {"workflow": document, "inputs": inputs, "mode": "async"})
        if begun is None:
            return {"status": "refused by the host"}
        run, restarts = begun["run_id"], 0
        status = lambda: host.ask(f"/status/{run}") or {"status": "unknown"}
        for name, value in dice.sample(sorted(case["signals"].items()), len(case["signals"])):
            if dice.random() < 0.5:
                until(lambda: status()["status"] in ("suspended", "completed", "failed"))
            if dice.random() < 0.3:
                host.end(kill=dice.random() < 0.7)
                host.start()
                restarts += 1
            host.ask(f"/runs/{run}/signal", {"name": name, "value": value})
        until(lambda: status()["status"] in ("completed", "failed"))
        ended = status()
        return {
            "status": ended["status"],
            "results": ended.get("outputs", {}),
            "errors": ended.get("errors", []),
            "skipped": ended.get("skipped", []),
            "restarts": restarts,
        }
    except TimeoutError:
        return {"status": f"it did not end: {json.dumps(status())}"}
    finally:
        host.end()
