"""The HTTP API: what a call costs against gRPC, and whether a page of a list depends on the list's length."""

import contextlib
import json
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from typing import Any

from .defaults import default_daemon
from .figures import Figure, against
from .namespaces import inside, namespace
from .stores import milliseconds

UNLIMITED = {f"COVEY_API_LIMITS_{kind}": "100000" for kind in ("READS", "WRITES")}
PAGE = 100


def calls(rounds: int, programs: str) -> list[Figure]:
    # HTTP has TLS only on an address that is not loopback, and the namespace keeps that address private.
    listen = {"COVEY_API_LISTEN": "0.0.0.0:7443", "COVEY_HTTP_LISTEN": "0.0.0.0:7480"}
    with default_daemon(programs, settings=listen | UNLIMITED) as daemon:
        daemon.run("tenant", "set", "default", "--allow", "none")
        daemon.run("vm", "create", "--name", "vm", "--no-start", "busybox")
        command = [*daemon.enter, f"{programs}/covey-bench", "http", daemon.socket, "7443", "7480", str(rounds)]
        cost = {name: milliseconds(times) for name, times in json.loads(subprocess.check_output(command)).items()}
    return [
        against(f"http-{kind}", cost[f"http-{kind}"], cost[f"grpc-{kind}"], "ms", "gRPC", goal="1.3")
        for kind in ("read", "write")
    ]


class Client:
    """One kept-alive connection."""

    def __init__(self, port: int, token: str) -> None:
        self.connection = HTTPConnection("127.0.0.1", port, timeout=120)
        self.headers = {"Authorization": f"Bearer {token}"}

    def call(self, method: str, path: str, body: Any = None) -> bytes:
        encoded = json.dumps(body).encode() if isinstance(body, dict) else body
        self.connection.request(method, f"/v1/{path}", encoded, self.headers)
        response = self.connection.getresponse()
        content = response.read()
        if response.status != 200:
            raise SystemExit(f"error: {method} {path}: {content.decode()}")
        return content

    def create(self, network: str) -> float:
        request = {"name": "new", "image": "busybox", "noStart": True, "networks": [{"network": network}]}
        start = time.perf_counter()
        self.call("POST", "vms?wait", request)
        taken = time.perf_counter() - start
        self.call("DELETE", "vms/new?wait")
        return taken

    def first_page(self) -> float:
        start = time.perf_counter()
        content = self.call("GET", f"vms?pageSize={PAGE}")
        taken = time.perf_counter() - start
        if len(json.loads(content)["items"]) != PAGE:
            raise SystemExit("error: the first page is not full")
        return taken


@contextlib.contextmanager
def with_vms(programs: str, network: int, port: int, count: int) -> Iterator[Client]:
    """A daemon with so many VMs that were never started."""
    with default_daemon(programs, network, settings=UNLIMITED | {"COVEY_HTTP_LISTEN": f"127.0.0.1:{port}"}) as daemon:
        daemon.run("tenant", "set", "default", "--allow", "none")
        daemon.run("network", "create", "empty")
        token = daemon.run("token", "create", "bench", "--role", "operator").strip()

        def create(number: int) -> None:
            client = Client(port, token)
            with contextlib.closing(client.connection):
                client.call("POST", "vms?wait", {"name": f"vm{number:04}", "image": "busybox", "noStart": True})

        try:
            with inside(network), ThreadPoolExecutor(8) as pool:
                list(pool.map(create, range(count)))
            yield Client(port, token)
        finally:
            # None of the VMs runs, so removing the daemon's directory removes them, and much sooner than the API.
            assert daemon.process
            daemon.process.terminate()
            daemon.process.wait()


def scale(rounds: int, programs: str) -> list[Figure]:
    figures = []
    with (
        namespace() as network,
        with_vms(programs, network, 7480, 4000) as many,
        with_vms(programs, network, 7481, 400) as few,
        inside(network),
    ):
        # The default network has 92 addresses left, and keeps a deleted VM's for a minute.
        creates = max(90 // rounds, 1)
        cases: list[tuple[str, Callable[[Client], float], int]] = [
            ("list", Client.first_page, 50),
            ("create", lambda client: client.create("empty"), creates),
            ("create-full", lambda client: client.create("default"), creates),
        ]
        for name, call, repeats in cases:
            medians: dict[int, list[float]] = {400: [], 4000: []}
            for _ in range(rounds):
                pairs = [(call(few), call(many)) for _ in range(repeats)]
                for count, times in zip(medians, zip(*pairs, strict=True), strict=True):
                    medians[count].append(statistics.median(times) * 1000)
            figures.append(against(f"http-{name}-4000", medians[4000], medians[400], "ms", "400 VMs", goal="1.1"))
    return figures


def http(_: None, rounds: int, programs: str) -> list[Figure]:
    """A read and a write of a VM with a token, over one TLS connection. Reference: the same calls over gRPC.
    list, create: the first 100 of 4,000 VMs, and one more VM on an empty network. create-full: on their network,
    which has under 3 % of its addresses left. Reference: the same with 400."""
    return [*calls(rounds, programs), *scale(rounds, programs)]
