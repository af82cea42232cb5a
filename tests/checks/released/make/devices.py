"""The data set of a device and its hub, for release_0_2.py."""

import hashlib
import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import patch

from check_devices import DEVICE, contents_of_device, contents_of_hub, device_host, hub_host, sync
from kx import kailash, until


def pipeline(name, variable):
    """Returns a pipeline that fails without the input `celsius`."""
    stage = {"id": "copy", "component_type": "variable_set", "config": {"name": variable, "value": "{{input.celsius}}"}}
    return {"name": name, "version": "1.0.0", "stages": [stage], "output_stage_id": "copy", "sample_input": {"celsius": 4}}


def prepare_hub(hub):
    """Adds two versions of a pipeline, a device of FlowMason with a result, and a revoked one. Returns their keys."""
    for version, variable in enumerate(("first", "second"), 1):
        hub.do("PUT", "/hub/pipelines/reading", {"document": pipeline("reading", variable)})
        for action in ("test", "publish"):
            hub.do("POST", f"/hub/pipelines/reading/{action}", {"version": version})
    hub.do("PUT", "/hub/pipelines/reading/assignment", {"labels": {"site": "bergen"}})
    keys = {name: hub.do("POST", "/devices", {"name": name})["key"] for name in ("legacy", "stolen")}
    hub.do("POST", "/devices/stolen/revoke")
    result = {"id": "7b0c", "run_id": "run-1", "pipeline_name": "reading", "created_at": "2026-03-01T06:00:00",
              "output": {"celsius": 4.5}, "metadata": {"duration_ms": 3}}
    hub.do("POST", "/api/v1/edge/results", result, headers={"authorization": f"Bearer {keys['legacy']}"})
    return keys


def download_model(program, root):
    """Downloads a file from a server of its own into the model cache of the device. Returns its checksum."""
    content = b"GGUF" + bytes(range(256)) * 64
    checksum = hashlib.sha256(content).hexdigest()

    class ModelServer(BaseHTTPRequestHandler):
        def do_HEAD(self):
            self.send_response(200)
            self.send_header("content-length", str(len(content)))
            self.send_header("x-linked-etag", f'"{checksum}"')
            self.end_headers()

        def do_GET(self):
            self.do_HEAD()
            self.wfile.write(content)

    with HTTPServer(("127.0.0.1", 0), ModelServer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with patch.dict(os.environ, HF_ENDPOINT=f"http://127.0.0.1:{server.server_port}", HF_TOKEN=""):
            kailash(program, "edge", "-d", "device", "download-model", "example/tiny", "tiny-llama.Q4_0.gguf", "-n", "tiny", cwd=root)
        server.shutdown()
    return checksum


def make_devices(program, root):
    """Fills `root`, and returns what the check expects."""

    def run(device, status, **inputs):
        result = device.do("POST", "/execute/reading", {"inputs": inputs})
        assert result["status"] == status, result

    checksum = download_model(program, root)
    with hub_host(program, root, "devices.max_result_kb=2") as hub:
        keys = prepare_hub(hub)
        request = {"name": DEVICE, "labels": {"site": "bergen"}, "location": {"latitude": 60.39, "longitude": 5.32}}
        kailash(program, "edge", "-d", "device", "enrol", f"http://127.0.0.1:{hub.port}", hub.do("POST", "/devices/codes", request)["code"], cwd=root)
        with device_host(program, root) as device:
            device.do("PUT", "/settings/LIMIT", "device")
            hub.do("PUT", f"/devices/{DEVICE}/entries/settings/LIMIT", "hub")
            device.do("PUT", "/state/valve", {"open": 0.5})
            sync(device)
            run(device, "completed", celsius={"door": 7.5, "floor": [3, None, True, "ü"]})
            run(device, "failed")
            run(device, "completed", celsius="too large " * 500)
            until("the hub has a sample", lambda: sync(device) or hub.get(f"/devices/{DEVICE}/events?kind=sample")["events"])
            # A clean stop saves the cursor.
            device.stop()
        at_hub = contents_of_hub(hub)
    with device_host(program, root) as device:
        run(device, "completed", celsius=-2)
        run(device, "failed")
        device.do("POST", "/pipelines", {"config": pipeline("own", "local")})
        device.do("PUT", "/state/door", "closed")
        at_device = contents_of_device(device)

    assert [result["delivery"] for result in at_device["results"]] == ["pending", "pending", "rejected", "synced", "synced"], at_device
    assert len(at_device["conflicts"]) == len(at_hub["conflicts"]) == len(at_device["dead_letters"]) == len(at_device["models"]) == 1
    assert len(at_hub["results"]) == 3 and (root / "hub/hub/hub.db-wal").stat().st_size > 0
    return {"kind": "devices", "hub": at_hub, "device": at_device, "keys": keys, "model_sha256": checksum}
