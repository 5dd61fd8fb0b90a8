"""Clusters: the scheduler, the placement controller, and calls through another node."""

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any, Self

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
    with Etcd() as etcd:
        answer = bench(programs, "placements", etcd.address, "1000", str(rounds))
    return [against("placements", answer["placements"], answer["puts"], "/s", "puts", goal="200/s", better="more")]


class LocalCluster:
    """The three nodes of scripts/local-cluster, for the time of a `with` block."""

    def __init__(self, programs: str, timeout: int = 11) -> None:
        self.environment = {**os.environ, "COVEY": f"{programs}/covey", "COVEY_CLUSTER_TIMEOUT": str(timeout)}
        self.parent = tempfile.mkdtemp(prefix="covey-bench-")
        self.directory = f"{self.parent}/c"

    def __enter__(self) -> Self:
        try:
            self.script("up")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        subprocess.run([LOCAL_CLUSTER, "down", self.directory], env=self.environment, check=False)
        os.rmdir(self.parent)

    def script(self, verb: str, *words: str) -> bytes:
        command = [str(LOCAL_CLUSTER), verb, self.directory, *words]
        return subprocess.run(command, env=self.environment, check=True, stdout=subprocess.PIPE, timeout=600).stdout

    def covey(self, node: str, *words: str) -> bytes:
        command = [self.environment["COVEY"], "--host", f"unix:{self.directory}/{node}/covey.sock", *words]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout

    def inspect(self, vm: str) -> Any:
        return json.loads(self.covey("b", "vm", "inspect", vm, "-o", "json"))

    def timed(self, node: str, *words: str) -> float:
        start = time.monotonic()
        self.covey(node, *words)
        return time.monotonic() - start


def forwarding(_: None, rounds: int, programs: str) -> list[Figure]:
    """`covey exec VM true` through another node of scripts/local-cluster. Reference: through the VM's node."""
    with LocalCluster(programs) as cluster:
        cluster.covey("a", "vm", "create", "--name", "bench", "--node", "a", "busybox")
        pairs = [[cluster.timed(node, "exec", "bench", "true") for node in "ba"] for _pair in range(20 * rounds)]
    far, near = (milliseconds(times) for times in zip(*pairs, strict=True))
    return [against("exec-forwarded", far, near, "ms", "a local exec", goal="1.3")]


# Creates a bridge with a VXLAN to the address $1.
PLAIN_VXLAN = """set -e
ip link add name plain mtu 1450 up type bridge
ip link add name plain-vx mtu 1450 master plain up type vxlan id 77 remote "$1" dstport 4789 dev eth0
"""
# Moves tap $1 to bridge $2. $3 says whether bridged frames pass the IP firewall, which knows only Covey's bridges.
MOVE_TAP = """set -e
ip link set "$1" master "$2"
filter=/proc/sys/net/bridge/bridge-nf-call-iptables
[ ! -e $filter ] || echo "$3" > $filter
"""


def overlay(_: None, rounds: int, programs: str) -> list[Figure]:
    """128 MiB over TCP between VMs on two nodes. Reference: the same VMs on a hand-made VXLAN."""
    mebibytes = 128
    with LocalCluster(programs) as cluster:
        serve = f"mkdir /www; truncate -s {mebibytes}M /www/file; exec httpd -f -h /www"
        cluster.covey("a", "run", "-d", "--name", "far", "--node", "b", "--wait", "ready", "busybox", "sh", "-c", serve)
        cluster.covey("a", "vm", "create", "--name", "near", "--node", "a", "busybox")
        fetch = f"wget -q -O /dev/null http://{cluster.inspect('far')['status']['addresses'][0]}/file"
        for node, peer in (("a", "192.0.2.2"), ("b", "192.0.2.1")):
            cluster.script("in", node, "sh", "-c", PLAIN_VXLAN, "sh", peer)

        def tap(node: str) -> tuple[str, str]:
            link = json.loads(cluster.script("in", node, "ip", "-j", "link", "show", "type", "tun"))[0]
            return link["ifname"], link["master"]

        links = {node: tap(node) for node in "ab"}

        def rate(is_plain: bool) -> float:
            # A daemon takes its taps back every 20 s, which spoils that attempt.
            for _attempt in range(5):
                wanted = {node: (name, "plain" if is_plain else bridge) for node, (name, bridge) in links.items()}
                for node, link in wanted.items():
                    cluster.script("in", node, "sh", "-c", MOVE_TAP, "sh", *link, "0" if is_plain else "1")
                taken = cluster.timed("a", "exec", "near", "sh", "-c", fetch)
                if all(tap(node) == link for node, link in wanted.items()):
                    return (mebibytes << 20) / 1e6 / taken
            raise SystemExit("error: the taps do not stay on their bridges")

        pairs = [(rate(False), rate(True)) for _pair in range(3 * rounds)]
    ours, plain = (list(rates) for rates in zip(*pairs, strict=True))
    return [against("overlay", ours, plain, "MB/s", "a hand-made VXLAN", goal="0.9", better="more")]


def cluster_port(_: None, rounds: int, programs: str) -> list[Figure]:
    """128 MiB over TCP from a VM on node b to one on node a, through a's cluster port. Reference: through the overlay."""
    mebibytes = 128
    with LocalCluster(programs) as cluster:
        serve = f"mkdir /www; truncate -s {mebibytes}M /www/file; exec httpd -f -h /www"
        options = ["--node", "b", "--ready", "tcp:80", "--wait", "ready", "--cluster-port", "0.0.0.0:8080:80"]
        cluster.covey("a", "run", "-d", "--name", "far", *options, "busybox", "sh", "-c", serve)
        cluster.covey("a", "vm", "create", "--name", "near", "--node", "a", "busybox")

        def rate(address: str) -> float:
            taken = cluster.timed("a", "exec", "near", "wget", "-q", "-O", "/dev/null", f"http://{address}/file")
            return (mebibytes << 20) / 1e6 / taken

        direct = cluster.inspect("far")["status"]["addresses"][0]
        pairs = [(rate("192.0.2.1:8080"), rate(direct)) for _pair in range(3 * rounds)]
    forwarded, plain = (list(rates) for rates in zip(*pairs, strict=True))
    return [against("cluster-port", forwarded, plain, "MB/s", "the overlay", goal="0.9", better="more")]


def time_failover(programs: str, timeout: int) -> float:
    with LocalCluster(programs, timeout) as cluster:
        cluster.covey("b", "node", "cordon", "b")
        cluster.covey("b", "node", "cordon", "c")
        cluster.covey("b", "vm", "create", "--name", "ha", "--ha", "busybox")
        cluster.covey("b", "node", "uncordon", "b")
        # A start copies the image and the kernel to a second node, now that one is eligible.
        cluster.covey("b", "vm", "restart", "ha")
        time.sleep(10)
        instance = json.loads(Path(f"{cluster.directory}/a/state/identity.json").read_text())["instance"]
        # The daemon, its guard, its etcd member and the VM. Node a leads both etcd and the controllers.
        doomed = [int(Path(f"{cluster.directory}/a.pid").read_text())]
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if instance.encode() in (process / "cgroup").read_bytes() + (process / "cmdline").read_bytes():
                    doomed.append(int(process.name))
        start = time.monotonic()
        for pid in doomed:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        while not any(Path(f"{cluster.directory}/b/vms").glob("*/handle.json")):
            if time.monotonic() - start > 120:
                raise SystemExit("error: the VM has not failed over")
            time.sleep(0.05)
        return time.monotonic() - start


def failover(_: None, rounds: int, programs: str) -> list[Figure]:
    """From the death of a host to the launch of its HA VM's VMM on another."""
    return [
        alone(name, [time_failover(programs, timeout) for _round in range(rounds)], "s", goal=goal)
        for name, timeout, goal in (("failover", 11, "30 s"), ("failover-tight", 3, "12 s"))
    ]
