#!/usr/bin/env python3
"""Makes the data set of a device that has changed its fleet, and lost power. Usage: pasts.py PROGRAM FOLDER"""

import json
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_devices import hub_host
from check_pasts import device_of, parts
from kx import kailash, logged, until

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
work = folder / "work"
FLOW = """format: "2.0"
vars: { model: none }
nodes:
  clock: { type: Timer, config: { every: 0.1 } }
  count: { type: Counter, from: clock }
  log: { type: JSONLinesLog, from: count, config: { folder: FLEET } }
"""

for fleet in ["north", "south"]:
    (work / fleet / "files").mkdir(parents=True)
    (work / fleet / "kailash.yaml").write_text(json.dumps({"devices": {"labels": {"fleet": fleet}}}))
    (work / fleet / "watch.yaml").write_text(FLOW.replace("FLEET", fleet))
(work / "south/files/model.bin").write_bytes(bytes(30 << 20))

with hub_host(program, folder) as hub:
    key = hub.do("POST", "/devices", {"name": "van"})["key"]
    options = ["--observe", "0", "--url", f"http://127.0.0.1:{hub.port}"]
    with device_of(program, folder, hub, key) as device:
        for fleet in ["north", "south"]:
            hub.do("PATCH", "/devices/van", {"labels": {"fleet": fleet}})
            kailash(program, "apply", fleet, *options, cwd=work)
            until("the first counts", lambda fleet=fleet: len(logged(folder / fleet)) > 2)

        kailash(program, "apply", "south", "--var", "model=files/model.bin", "--no-wait", *options, cwd=work)
        until("the download", lambda: parts(folder), every=0.002)
        device.kill()

    hub.do("POST", "/rollouts/devices/south/skip/van")
    hub.stop()

shutil.rmtree(work)
shutil.rmtree(folder / "hub/artifacts")
for log in folder.glob("*.log"):
    log.unlink()
formats = json.loads(kailash(program, "upgrade", "--formats", cwd=".").stdout)
frozen = {name: formats[name] for name in ["downloads", "hub", "rollouts"]}
(folder / "expected.json").write_text(json.dumps({"kind": "pasts", "formats": frozen, "key": key}, indent=1) + "\n")
