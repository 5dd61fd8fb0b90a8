#!/usr/bin/env python3
"""Pushes images of one root file system to a registry: publish.py ROOT REGISTRY NAME..."""

import gzip
import hashlib
import json
import subprocess
import sys
from pathlib import Path

SECOND = 10**9
IMAGES = {
    "postgres": {
        "Entrypoint": ["postgres-entrypoint.sh"],
        "Cmd": ["postgres"],
        "Env": ["PATH=/usr/local/bin:/usr/bin:/usr/lib/postgresql/15/bin", "PGDATA=/var/lib/postgresql/data"],
        "StopSignal": "SIGINT",
        "Volumes": {"/var/lib/postgresql/data": {}},
        "ExposedPorts": {"5432/tcp": {}},
        "Healthcheck": {
            "Test": ["CMD", "/usr/lib/postgresql/15/bin/pg_isready", "-U", "postgres"],
            "Interval": 3 * SECOND,
            "StartPeriod": 600 * SECOND,
        },
    },
    "nginx": {"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT", "ExposedPorts": {"80/tcp": {}}},
    "redis": {
        "Entrypoint": ["redis-entrypoint.sh"],
        "Cmd": ["redis-server"],
        "User": "redis",
        "WorkingDir": "/var/lib/redis",
        "Volumes": {"/var/lib/redis": {}},
        "Healthcheck": {"Test": ["CMD-SHELL", "redis-cli ping | grep PONG"], "Interval": SECOND},
    },
    "python": {"Cmd": ["python3"]},
}

root, registry, *names = sys.argv[1:]
layout = Path(f"{root}.oci")
(layout / "blobs/sha256").mkdir(parents=True)
(layout / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')


def store(kind, content):
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    digest = hashlib.sha256(data).hexdigest()
    (layout / "blobs/sha256" / digest).write_bytes(data)
    return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(data)}


tar = subprocess.check_output(["tar", "-c", "--numeric-owner", "--exclude=./dev/*", "-C", root, "."])
rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(tar).hexdigest()}"]}
layer = store("layer.v1.tar+gzip", gzip.compress(tar, compresslevel=0))
for name in names:
    config = store("config.v1+json", {"os": "linux", "architecture": "amd64", "rootfs": rootfs, "config": IMAGES[name]})
    manifest = store("manifest.v1+json", {"schemaVersion": 2, "config": config, "layers": [layer]})
    (layout / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [manifest]}))
    copy = ["skopeo", "--insecure-policy", "copy", "-q", "--dest-tls-verify=false"]
    subprocess.run([*copy, f"oci:{layout}", f"docker://{registry}/{name}"], check=True)
