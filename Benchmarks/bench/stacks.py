"""Forks of a stack, and VMs that sleep."""

import http.client
import json
import os
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import shop
from .costs import cpu_time
from .daemon import Daemon
from .defaults import default_daemon
from .figures import Figure, against
from .forks import timed, until
from .namespaces import inside, namespace

BUILDER = Path(__file__).resolve().parents[2] / "Tests/CoveyMachineTests/Images/base.sh"
PORT = 8000
SLEEPERS = 1000
BATCH = 6
FIRST_PORT = 10000
# The daemon prunes its events up to five minutes after the last one.
SETTLE = 330
# Long enough for all of the daemon's periodic work, of which the firewall's repair is the rarest.
WINDOW = 620


def request(port: int, path: str = "/check") -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request("GET", path)
        if (status := connection.getresponse().status) != http.HTTPStatus.OK:
            raise SystemExit(f"error: port {port} responds with {status}")
    finally:
        connection.close()


def milliseconds_of(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return (time.monotonic() - start) * 1000


def stack_fork(_: None, rounds: int, programs: str) -> list[Figure]:
    """`covey stack fork` until the copy answers. Reference: starting its stopped VMs in order until it does."""
    forks: list[float] = []
    starts: list[float] = []
    with namespace() as network, default_daemon(programs, network) as daemon:
        root = os.environ.get("COVEY_SOFTWARE", f"{daemon.folder}/software")
        if not Path(root).exists():
            subprocess.run([BUILDER, root, "postgresql-15,nginx-light,python3"], check=True, timeout=1200)
            layout = ["install", "-d", "-o", "postgres", "-g", "postgres", "/run/postgresql", shop.DATA]
            subprocess.run(["chroot", root, *layout], check=True)
        daemon.run("image", "register", "software", root, "--init", "none", limit=600)
        file = Path(daemon.folder, "stack.yaml")
        file.write_text(shop.stack(str(PORT)), encoding="utf-8")

        def start() -> None:
            for member in ("db", "app", "web"):
                daemon.run("start", member, limit=600)
            request(PORT)

        def fork() -> None:
            report = json.loads(daemon.run("stack", "fork", "shop", "--as", "copy", "-o", "json", limit=600))
            request(next(int(port.split(":")[1]) for member in report["members"] for port in member["ports"]))

        with inside(network):
            daemon.run("apply", "-f", str(file), limit=600)
            for _round in range(rounds):
                daemon.run("stop", "web", "app", "db")
                starts.append(milliseconds_of(start))
                forks.append(milliseconds_of(fork))
                daemon.run("stack", "rm", "copy", "--volumes")
    return [against("stack-fork", forks, starts, "ms", "starting its stopped VMs", goal="at most 0.5")]


def wake(_: None, rounds: int, programs: str) -> list[Figure]:
    """A request to a sleeping VM. Reference: `covey vm resume` of the same VM after `vm suspend`."""
    wakes: list[float] = []
    resumes: list[float] = []
    with namespace() as network, default_daemon(programs, network) as daemon, inside(network):
        server = ["busybox", "--", "httpd", "-f", "-h", "/etc"]
        daemon.run("run", "-d", "--name", "web", "--idle", "2s", "-p", f"{PORT}:80", "--ready", "tcp:80", *server)

        def is_asleep() -> bool:
            return bool(daemon.machine("web")["status"]["phase"] == "stopped")

        for _round in range(4 * rounds):
            until("the VM sleeps", is_asleep)
            time.sleep(0.5)
            wakes.append(milliseconds_of(lambda: request(PORT, "/passwd")))
            daemon.run("vm", "suspend", "web")
            time.sleep(0.5)
            resumes.append(timed(daemon, "vm", "resume", "web")[0])
    return [against("wake", wakes, resumes, "ms", "vm resume", goal="at most 1.3")]


def add_sleepers(daemon: Daemon, count: int) -> None:
    def add(number: int) -> None:
        options = ["--name", f"vm{number}", "-m", "96M", "--idle", "1s", "-p", f"{FIRST_PORT + number}:80"]
        made = json.loads(daemon.run("run", "-d", "-o", "json", *options, "busybox", "sleep", "100000", limit=600))
        saved = Path(daemon.root, "vms", made["metadata"]["id"], "suspended")
        until("the VM is suspended", (saved / "run.json").exists, limit=600)
        until("the VM sleeps", lambda: daemon.machine(f"vm{number}")["status"]["phase"] == "stopped")
        # It never wakes, and the saved memory of all would take 70 GiB.
        os.truncate(saved / "state", 0)

    with ThreadPoolExecutor(BATCH) as pool:
        list(pool.map(add, range(count)))
    until("all VMs sleep", lambda: daemon.run("ps").count(" asleep ") == count)


def sleepers(_: None, rounds: int, programs: str) -> list[Figure]:
    """The CPU time of an idle daemon with 1,000 sleeping VMs, each with a port. Reference: a second one with one."""
    with default_daemon(programs) as few, default_daemon(programs) as many:
        assert many.process is not None
        add_sleepers(few, 1)
        add_sleepers(many, SLEEPERS)
        time.sleep(SETTLE)
        before = [cpu_time(daemon) for daemon in (many, few)]
        time.sleep(WINDOW)
        used = [(cpu_time(daemon) - start) / WINDOW for daemon, start in zip((many, few), before)]
        # None of the VMs runs, so removing the daemon's directory removes them, and much sooner than the API.
        many.process.terminate()
        many.process.wait()
    return [against("sleepers-1000", used[:1], used[1:], "ms/s", "one sleeping VM", goal="at most 1")]
