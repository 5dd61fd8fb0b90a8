"""Services and failover: the controller's steps, and what clients see when a host loses power."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from .cluster import LOCAL_CLUSTER, LocalCluster
from .figures import Figure, against, alone
from .stores import Etcd, bench, milliseconds

SERVER = [
    *("--cluster-port", "0.0.0.0:80:80", "--ready", "tcp:80", "busybox", "--"),
    *("sh", "-c", "mkdir -p /www; hostname >/www/index.html; exec httpd -f -h /www"),
]
# Prints the time at which the cluster port of node b first answers.
AWAIT_ANSWER = """
import http.client, time
while True:
    try:
        connection = http.client.HTTPConnection("192.0.2.2", timeout=0.2)
        connection.request("GET", "/")
        connection.getresponse()
        break
    except OSError:
        time.sleep(0.02)
print(time.time())
"""


def service_steps(_: None, rounds: int, programs: str) -> list[Figure]:
    """A step of the service controller among 1,000 services, on one etcd member. Reference: among 100."""
    with Etcd() as etcd:
        answer = bench(programs, "service-steps", etcd.address, str(rounds))
    times = {name: milliseconds(values) for name, values in answer.items()}
    return [
        against(name, times[f"{kind}-1000"], times[f"{kind}-100"], "ms", "100 services", goal="1.2")
        for name, kind in (("service-step", "look"), ("service-step-create", "create"))
    ]


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + 300
    while not condition():
        if time.monotonic() > end:
            raise SystemExit(f"error: timed out waiting until {what}")
        time.sleep(1)


def longest_pause(seconds: float) -> tuple[float, float]:
    """Idles, and returns the length and the start of this process's longest wait for the host."""
    end = time.time() + seconds
    longest = (0.0, 0.0)
    while (start := time.time()) < end:
        time.sleep(0.05)
        longest = max(longest, (time.time() - start - 0.05, start))
    return longest


def time_failing(programs: str) -> float:
    with LocalCluster(programs) as cluster:
        cluster.covey("b", "service", "create", "-q", "--name", "web", "--replicas", "3", *SERVER)
        client = [sys.executable, "-I", str(Path(__file__).with_name("traffic.py")), "0.5", "192.0.2.2"]
        command = [str(LOCAL_CLUSTER), "in", cluster.directory, "switch", *client]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as traffic:
            time.sleep(2)
            cut = time.time()
            cluster.script("off", "a")
            pause, paused_at = longest_pause(35)
            failures = json.loads(traffic.communicate(timeout=60)[0])["failures"]
        print(f"  the host's longest pause was {pause:.2f} s, at {paused_at - cut:.1f} s", file=sys.stderr)
        for start, reason in failures:
            print(f"  a request failed at {start - cut:.1f} s: {reason}", file=sys.stderr)
        return float(max([cut, *(start for start, _reason in failures)]) - cut)


def host_loss(_: None, rounds: int, programs: str) -> list[Figure]:
    """From the power cut of the leader's host to the start of the last request that fails through another node."""
    return [alone("host-loss", [time_failing(programs) for _round in range(rounds)], "s", goal="5 s")]


def time_starts(programs: str) -> tuple[float, float]:
    """Returns the times of a failover and of an ordinary start."""
    with LocalCluster(programs) as cluster:

        def answered() -> float:
            return float(cluster.script("in", "switch", sys.executable, "-c", AWAIT_ANSWER))

        for node in "bc":
            cluster.covey("b", "node", "cordon", node)
        cluster.covey("b", "run", "-d", "--name", "db", "--ha", "--replicate", "1h", *SERVER)
        cluster.covey("b", "node", "uncordon", "b")
        wait_until("the VM has a replica", lambda: "replica" in cluster.inspect("db")["status"])
        cluster.covey("b", "vm", "stop", "db")
        # Both nodes build their boot templates in the background.
        time.sleep(20)
        start = time.time()
        cluster.covey("b", "vm", "start", "db", "--wait", "created")
        ordinary = answered() - start
        time.sleep(5)
        cluster.script("off", "a")
        end = answered()
        events = json.loads(cluster.covey("b", "events", "-o", "json"))["items"]
        declared = next(event["firstSeen"] for event in events if "failed over from" in event["message"])
        return end - datetime.fromisoformat(declared).timestamp(), ordinary


def failover_start(_: None, rounds: int, programs: str) -> list[Figure]:
    """From the decision that a host is dead to the answer of its replicated VM. Reference: `vm start` to its answer."""
    failovers, starts = zip(*(time_starts(programs) for _round in range(rounds)), strict=True)
    return [against("failover-start", list(failovers), list(starts), "s", "an ordinary start", goal="1.5")]
