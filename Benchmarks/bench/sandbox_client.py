"""Prints timings of the E2B SDK as JSON. Arguments: the rounds, and the daemon's pid."""

import http.client
import json
import os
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


def creation() -> None:
    """Sandbox.create() from a full pool, and a cold boot of the same image until it is ready."""
    for _ in range(3 * rounds):
        while json.loads(covey("pool ls -o json"))["items"][0]["status"]["ready"] == 0:
            time.sleep(0.5)
        with timed("cold"):
            covey("vm create -q --name cold --cold -m 512M dev")
        covey("rm -f cold")
        with timed("create"):
            made = Sandbox.create()
        made.kill()
        # The pool's status follows a claim with a delay.
        time.sleep(2)


def commands(box: Sandbox) -> None:
    """The same login shell as the same user, in turns, each on an open connection."""
    headers = {"Authorization": f"Bearer {covey('token create -q bench --role operator')}"}
    body = json.dumps({"command": ["/bin/bash", "-l", "-c", "true"], "user": "user"})
    connection = http.client.HTTPConnection(os.environ["E2B_API_URL"].removeprefix("http://"))
    for _ in range(20 * rounds):
        with timed("command"):
            box.commands.run("true")
        with timed("http"):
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
