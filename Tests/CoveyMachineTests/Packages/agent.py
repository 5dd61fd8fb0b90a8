"""Creates a sandbox with a secret for api.example and prints its ID, or has the one named call that site."""

import sys

from e2b import Sandbox, Secret

CALL = "import urllib.request as r; print(r.urlopen('https://api.example/').read().decode().strip())"

if len(sys.argv) == 1:
    Secret.create("api", "value")
    rule = {"transform": {"headers": {"Authorization": "Bearer " + Secret.fill("api")}}}
    box = Sandbox.create("software", timeout=3600, request_timeout=300, network={"rules": {"api.example": [rule]}})
    box.commands.run("echo 192.0.2.100 api.example >>/etc/hosts", user="root")
    print(box.sandbox_id)
else:
    box = Sandbox.connect(sys.argv[1], timeout=3600, request_timeout=300)
    print(box.commands.run(f'python3 -c "{CALL}"', timeout=180).stdout)
