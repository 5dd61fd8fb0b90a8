"""Clusters: the scheduler, the placement controller, and calls through another node."""

import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

from .figures import Figure, against, alone
from .stores import Etcd, bench, milliseconds

LOCAL_CLUSTER = Path(__file__).resolve().parents[2] / "scripts/local-cluster"


def scheduler(_: None, rounds: int, programs: str) -> list[Figure]:
    """10,000 decisions on one core, with 10,000 nodes and 100,000 VMs."""
    answer = bench(programs, "scheduler", "10000", str(rounds))
    return [
        alone("scheduler-plain", answer["plain"], "/s", goal="10,000/s", better="more"),
        alone("scheduler-spread", answer["spread"], "/s", goal="10,000/s", better="more"),
        alone("scheduler-setup", milliseconds(answer["setup"]), "ms"),
    ]


def placements(_: None, rounds: int, programs: str) -> list[Figure]:
    """Binds 1,000 queued VMs to 100 simulated nodes on one etcd member. Reference: sequential puts."""
    with Etcd(1) as etcd:
        answer = bench(programs, "placements", etcd.address, "1000", str(rounds))
    return [against("placements", answer["placements"], answer["puts"], "/s", "puts", goal="200/s", better="more")]


def forwarding(_: None, rounds: int, programs: str) -> list[Figure]:
    """`covey exec VM true` through another node of scripts/local-cluster. Reference: through the VM's node."""
    environment = {**os.environ, "COVEY": f"{programs}/covey"}
    with tempfile.TemporaryDirectory(prefix="covey-bench-") as parent:
        directory = f"{parent}/c"

        def covey(node: str, *words: str) -> bytes:
            command = [environment["COVEY"], "--host", f"unix:{directory}/{node}/covey.sock", *words]
            return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout

        def timed(node: str) -> float:
            start = time.monotonic()
            covey(node, "exec", "bench", "true")
            return time.monotonic() - start

        try:
            subprocess.run([LOCAL_CLUSTER, "up", directory], env=environment, check=True, stdout=subprocess.DEVNULL)
            covey("a", "vm", "create", "--name", "bench", "--node", "a", "busybox")
            if not all(node["status"].get("voter") for node in json.loads(covey("b", "node", "ls", "-o", "json"))):
                raise SystemExit("error: the cluster has not settled")
            pairs = [(timed("b"), timed("a")) for _pair in range(20 * rounds)]
        finally:
            subprocess.run([LOCAL_CLUSTER, "down", directory], env=environment, check=False)
    far, near = (milliseconds(times) for times in zip(*pairs, strict=True))
    return [against("exec-forwarded", far, near, "ms", "a local exec", goal="1.3")]
