"""Remote access: what its checks cost, and what one tenant's flood costs another."""

import contextlib
import statistics
import subprocess
import time
from collections.abc import Iterator

from .defaults import default_daemon
from .figures import Figure, against
from .namespaces import inside, namespace
from .stores import bench, milliseconds


@contextlib.contextmanager
def serving(programs: str, network: int, port: int = 7443, **settings: str) -> Iterator[list[str]]:
    """A daemon with a TLS port and the tenants a and b, each with a stopped VM. Yields its socket and port."""
    with default_daemon(programs, network, settings=settings | {"COVEY_API_LISTEN": f"127.0.0.1:{port}"}) as daemon:
        daemon.run("kernel", "share")
        daemon.run("image", "share", "busybox")
        for tenant in "ab":
            daemon.run("tenant", "create", tenant)
            daemon.run("vm", "create", "--tenant", tenant, "--name", "vm", "--no-start", "busybox")
        yield [daemon.socket, str(port)]


def access(_: None, rounds: int, programs: str) -> list[Figure]:
    """A read and a write of a VM with a token. Reference: the same, less the measured cost of the checks and the audit."""
    with (
        namespace() as network,
        serving(programs, network, COVEY_API_LIMITS_READS="100000", COVEY_API_LIMITS_WRITES="100000") as place,
        inside(network),
    ):
        cost = {name: milliseconds(times) for name, times in bench(programs, "remote", "costs", *place, "a", str(rounds)).items()}
    checks = [ours - bare for ours, bare in zip(cost["can-i"], cost["health"], strict=True)]
    audits = [ours - bare for ours, bare in zip(cost["login"], cost["whoami"], strict=True)]
    reads = [call - check for call, check in zip(cost["read"], checks, strict=True)]
    writes = [call - check - audit for call, check, audit in zip(cost["write"], checks, audits, strict=True)]
    return [
        against("access-read", cost["read"], reads, "ms", "no checks", goal="1.1"),
        against("access-write", cost["write"], writes, "ms", "no checks or audit", goal="1.1"),
    ]


def flood(_: None, rounds: int, programs: str) -> list[Figure]:
    """The p99 of one tenant's reads while another calls in 64 loops, with the default limits. Reference: no flood."""

    def p99() -> float:
        times = bench(programs, "remote", "latencies", *place, "a", "500")["read"]
        return float(statistics.quantiles(milliseconds(times), n=100)[-1])

    quiet, flooded = [], []
    with namespace() as network, serving(programs, network) as place, inside(network):
        for _round in range(rounds):
            quiet.append(p99())
            with subprocess.Popen([f"{programs}/covey-bench", "remote", "flood", *place, "b", "64"]) as flooder:
                try:
                    time.sleep(1)
                    flooded.append(p99())
                finally:
                    flooder.kill()
    return [against("flood-p99", flooded, quiet, "ms", "no flood", goal="2")]
