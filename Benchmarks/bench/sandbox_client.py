"""Prints timings of the E2B SDK as JSON. Arguments: the rounds, and the daemon's pid."""

import http.client
import json
import os
import random
import re
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from e2b import Sandbox  # type: ignore[import-not-found]

rounds, daemon = int(sys.argv[1]), Path("/proc", sys.argv[2])
seen: dict[str, list[float]] = defaultdict(list)


def covey(line: str) -> str:
    return subprocess.check_output(["covey", *line.split()], text=True, timeout=600).strip()


@contextmanager
def timed(name: str) -> Iterator[None]:
    start = time.monotonic()
    yield
    seen[name].append(1000 * (time.monotonic() - start))


def wait_until_idle() -> None:
    """Waits for the clean-up after a deletion, and for a full pool."""
    for _ in range(60):
        time.sleep(2)
        if json.loads(covey("pool ls -o json"))["items"][0]["status"]["ready"]:
            return
    raise SystemExit("error: the pool did not fill")


def creation() -> None:
    """Sandbox.create() from a full pool, and a cold boot of the same image until it is ready."""
    for _ in range(3 * rounds):
        wait_until_idle()
        with timed("create"):
            made = Sandbox.create()
        made.kill()
        wait_until_idle()
        with timed("cold"):
            covey("vm create -q --name cold --cold -m 512M dev")
        covey("rm -f cold")


def commands(box: Sandbox) -> None:
    """The same login shell as the same user, in random order, each on an open connection."""
    headers = {"Authorization": f"Bearer {covey('token create -q bench --role operator')}"}
    body = json.dumps({"command": ["/bin/bash", "-l", "-c", "true"], "user": "user"})
    connection = http.client.HTTPConnection(os.environ["E2B_API_URL"].removeprefix("http://"))
    # An emulated guest's speed varies in a pattern, so strict turns would favour one side.
    for name in random.Random(0).sample(["command", "http"] * 20 * rounds, 40 * rounds):
        with timed(name):
            if name == "command":
                box.commands.run("true")
            else:
                connection.request("POST", f"/v1/vms/{box.sandbox_id}/exec", body, headers)
                assert json.load(connection.getresponse())["exitCode"] == 0


def transfer(box: Sandbox, name: str, mebibytes: int) -> None:
    """The daemon's peak resident memory while a file is written and read back."""
    (daemon / "clear_refs").write_text("5")
    box.files.write(name, iter([os.urandom(1 << 20)] * mebibytes))
    assert sum(map(len, box.files.read(name, format="stream"))) == mebibytes << 20
    seen[name].append(int(re.findall(r"VmHWM:\s*(\d+)", (daemon / "status").read_text())[0]) / 1024)


with Sandbox.create(timeout=3000) as sandbox:
    covey(f"pool create base --size 1 --from {sandbox.create_snapshot().snapshot_id}")
    try:
        creation()
    finally:
        covey("pool rm base")
    commands(sandbox)
    transfer(sandbox, "small", 64)
    transfer(sandbox, "large", 1024)
print(json.dumps(seen))
