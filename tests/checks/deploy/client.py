"""Starts runs and reads them back until SIGTERM, and fails if a request does. Usage: client.py ADDRESS KEY"""

import http.client
import json
import signal
import sys
import threading

address, key = sys.argv[1:]
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())


def ask(connection, method, path, body=None):
    connection.request(method, path, body, {"authorization": f"Bearer {key}", "content-type": "application/json"})
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        sys.exit(f"{method} {path}: {response.status} {text}")
    return json.loads(text)


# One connection is kept alive, and the other is new each time, so that it reaches any host.
kept = http.client.HTTPConnection(address, timeout=30)
runs = 0
while not stop.wait(0.1):
    run = ask(kept, "POST", "/workflows/double/execute", json.dumps({"inputs": {"number": runs}}))
    fresh = http.client.HTTPConnection(address, timeout=30)
    read = ask(fresh, "GET", f"/runs/{run['run_id']}")
    fresh.close()
    assert run["outputs"] == {"result": 2 * runs} and read["run_id"] == run["run_id"], (run, read)
    runs += 1
print(f"{2 * runs} requests, none failed")
