#!/usr/bin/env python3
"""Makes the data set of a hub with a sick device and its requests. Usage: health.py PROGRAM FOLDER"""

import json
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_devices import host_with, hub_host
from kx import kailash, until

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
folder.mkdir(parents=True)
nodes = {
    "numbers": {"type": "Split", "config": {"data": [0, 2]}},
    "share": {"type": "Map", "from": "numbers", "config": {"expression": "6 // item"}},
}

with hub_host(program, folder) as hub:
    url = f"http://127.0.0.1:{hub.port}"
    key = hub.do("POST", "/devices", {"name": "van"})["key"]
    settings = [f"edge.cloud_url={url}", f"edge.api_key={key}", "edge.sync_interval=1", "edge.hub_requests=read"]
    with host_with(program, folder, "device", *settings) as device:
        device.do("POST", "/workflows", {"format": "2.0", "name": "shares", "nodes": nodes})
        device.do("PUT", "/flows/shares", {})
        until("the report", lambda: "ended" in json.dumps(hub.get("/devices/van")["health"]))
        kailash(program, "flow", "list", "--device", "van", "--url", url, cwd=folder)
    hub.do("POST", "/devices/van/requests", {"action": {"type": "list_flows"}})
    flows = hub.get("/devices/van")["health"]["flows"]
    hub.stop()

shutil.rmtree(folder / "device")
for log in folder.glob("*.log"):
    log.unlink()
formats = json.loads(kailash(program, "upgrade", "--formats", cwd=".").stdout)
expected = {"kind": "health", "formats": {"hub": formats["hub"]}, "flows": flows}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
