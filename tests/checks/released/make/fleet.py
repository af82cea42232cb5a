#!/usr/bin/env python3
"""Makes the data set of a hub with a set for its device. Usage: fleet.py PROGRAM FOLDER"""

import json
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from check_devices import hub_host
from check_fleet import contents, device_of
from kx import kailash

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
work = folder / "work"
broken = [f"kailash-9.0.0-{processor}-linux" for processor in ["aarch64", "x86_64"]]
manifest = "devices: { labels: { fleet: north } }\nfunctions: [scale.py]\n"
formats = kailash(program, "upgrade", "--formats", cwd=".").stdout.strip()
for name, text in {
    "cold/kailash.yaml": manifest,
    "cold/scale.py": "def handler(n): return n * 3",
    "cold/read.yaml": "{ format: '2.0', nodes: { read: { type: TextReader, config: { file_path: files/note.txt } } } }",
    "cold/files/note.txt": "keep it cold",
    **{f"{name}/bin/kailash": f"#!/bin/sh\n[ $1 = upgrade ] && echo '{formats}'\n" for name in broken},
}.items():
    (work / name).parent.mkdir(parents=True, exist_ok=True)
    (work / name).write_text(text)
signer = kailash(program, "artifact", "keygen", "key", cwd=work).stdout.strip()
archives = [shutil.make_archive(str(work / name), "gztar", work, name) for name in broken]
for archive in archives:
    kailash(program, "artifact", "sign", archive, "key", cwd=work)

with hub_host(program, folder) as hub:
    key = hub.do("POST", "/devices", {"name": "van", "labels": {"fleet": "north"}})["key"]
    apply = ["apply", "cold", "--observe", "0", "--url", f"http://127.0.0.1:{hub.port}"]
    with device_of(shutil.copy(program, work), folder, hub, key, signer) as device:
        kailash(program, *apply, cwd=work)
        (work / "cold/kailash.yaml").write_text(f"{manifest}program: {archives}\n")
        kailash(program, *apply, "--rollback-on-error", "false", cwd=work, ok=(1,))
        device.ready()
        found = contents(hub, device)
    hub.stop()
shutil.rmtree(work)
for log in folder.glob("*.log"):
    log.unlink()
frozen = {name: json.loads(formats)[name] for name in ["hub", "rollouts", "upgrades"]}
expected = {"kind": "fleet", "formats": frozen, "key": key, "signer": signer, "contents": found}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
