#!/usr/bin/python3
"""Runs the probe under crun on this VM's root file system: under-crun.py UID. The host name must be `probe`."""

import json
import os
import subprocess
import sys
import tempfile

os.chdir(tempfile.mkdtemp())
os.mkdir("rootfs")
subprocess.run(["mount", "--bind", "/", "rootfs"], check=True)
subprocess.run(["crun", "spec"], check=True)
with open("config.json") as file:
    spec = json.load(file)

# crun's defaults, and what Docker adds to them from the image and its own settings.
uid = int(sys.argv[1])
spec["root"]["readonly"] = False
spec["hostname"] = "probe"
spec["process"].update(
    terminal=False,
    noNewPrivileges=False,
    args=["/usr/local/bin/probe.sh"],
    user={"uid": uid, "gid": uid, "additionalGids": [uid]},
    env=[f"PATH={os.environ['PATH']}", "HOSTNAME=probe", "PROBED=1"],
)
spec["linux"]["sysctl"] = {
    "net.ipv4.ip_unprivileged_port_start": "0",
    "net.ipv4.ping_group_range": "0 2147483647",
}
with open("config.json", "w") as file:
    json.dump(spec, file)
sys.exit(subprocess.run(["crun", "run", "probe"], check=False).returncode)
