#!/usr/bin/env python3
"""Makes the data set of a cluster's keys. Usage: cluster_keys.py PROGRAM FOLDER"""

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from kx import Host

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
folder.mkdir()
with Host(program, folder, "--set", "cluster.listen=127.0.0.1:0", "--set", "cluster.bootstrap_wait_ms=0") as host:
    tokens = {}
    for name, scopes, restrictions in [
        ("admin", "read,manage", {}),
        ("shop", "read", {"workflows": ["shop-*"], "expires": "2100-01-01T00:00:00Z"}),
        ("revoked", "read", {}),
    ]:
        request = {"name": name, "scopes": scopes, "restrictions": restrictions}
        tokens[name] = host.do("POST", "/cluster/keys", request)["token"]
        host.key = tokens["admin"]
    host.do("DELETE", "/cluster/keys/revoked")
    keys = host.get("/cluster/keys")
(folder / "host.log").unlink()
expected = {"kind": "cluster_keys", "formats": {"cluster-keys": "1.0"}, "tokens": tokens, "keys": keys}
(folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
