"""Both drivers on a host with KVM."""

import os
import re
import shutil
import time
from collections import defaultdict
from pathlib import Path

from .barefirecracker import BareFirecracker
from .costs import start_cpu
from .daemon import Daemon, first_byte
from .figures import Figure, against, alone
from .forks import available, timed, until
from .namespaces import namespace

DRIVERS = ("firecracker", "qemu")
IDLE = 20
# Lets the daemon finish with one VM before the next is timed.
SETTLE = 0.5


def create(daemon: Daemon, name: str, driver: str, *options: str) -> float:
    taken: float = timed(daemon, "vm", "create", "--name", name, "--driver", driver, "--accel", "kvm", *options, "busybox")[0]
    time.sleep(SETTLE)
    return taken


def remove(daemon: Daemon, *names: str) -> None:
    daemon.run("vm", "rm", "-f", *names, limit=300)
    time.sleep(SETTLE)


def check(daemon: Daemon, driver: str) -> None:
    """A VM starts from a template, and its memory, disk and network survive a fork, a snapshot and a suspend."""
    create(daemon, "source", driver)
    if "template" not in [stage["stage"] for stage in daemon.machine("source")["status"]["timeline"]]:
        raise SystemExit(f"error: {driver} did not start from its template")
    daemon.run("exec", "source", "--", "touch", "/dev/shm/mark", "/mark")
    daemon.run("fork", "source", "--name", "forked")
    daemon.run("snapshot", "create", "source", driver)
    daemon.run("snapshot", "restore", driver, "--as", "restored")
    daemon.run("vm", "suspend", "source")
    daemon.run("vm", "resume", "source")
    for name in ("source", "forked", "restored"):
        script = f"ls /dev/shm/mark /mark; test $(hostname) = {name}; ping -4 -c 1 -W 10 host.vm"
        daemon.run("exec", name, "--", "sh", "-ec", script)
    remove(daemon, "source", "forked", "restored")
    print(f"  {driver}: template, fork, snapshot, suspend and network work", flush=True)


def starts(daemon: Daemon, bare: BareFirecracker, rounds: int) -> list[Figure]:
    taken: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        taken["bare"].append(bare.run())
        create(daemon, "source", "firecracker")
        for driver in DRIVERS:
            command = [daemon.covey, "run", "--rm", "--driver", driver, "busybox", "echo", "x"]
            taken[driver].append(first_byte(command, daemon.environment) * 1000)
            time.sleep(SETTLE)
        taken["cpu"].append(start_cpu(daemon, "--driver", "firecracker"))
        time.sleep(SETTLE)
        taken["cold"].append(create(daemon, "cold", "firecracker", "--cold"))
        remove(daemon, "cold")
        taken["fork"].append(timed(daemon, "fork", "source", "--name", "forked")[0])
        remove(daemon, "forked")
        taken["restore"].append(timed(daemon, "snapshot", "restore", "firecracker", "--as", "restored")[0])
        remove(daemon, "source", "restored")
    return [
        against("kvm-run", taken["firecracker"], taken["bare"], "ms", "bare Firecracker's cold boot", goal="≤ 0.25"),
        against("kvm-run-qemu", taken["firecracker"], taken["qemu"], "ms", "QEMU from its template", goal="≤ 0.4"),
        alone("kvm-start-cpu", taken["cpu"], "ms", goal="≤ 50"),
        against("kvm-fork", taken["fork"], taken["cold"], "ms", "a cold start", goal="≤ 0.33"),
        against("kvm-restore", taken["restore"], taken["cold"], "ms", "a cold start", goal="≤ 0.25"),
    ]


def density(daemon: Daemon) -> list[Figure]:
    names = [f"idle{number}" for number in range(IDLE)]
    before = available()
    for name in names:
        create(daemon, name, "firecracker")
    time.sleep(5)
    host = before - available()
    processes = [Path("/proc", str(daemon.machine(name)["status"]["pid"])) for name in names]
    statuses = "".join((process / "status").read_text(encoding="ascii") for process in processes)
    private = sum(int(size) for size in re.findall(r"RssAnon:\s+(\d+)", statuses)) / 1024
    template = (processes[0] / "fd/9").stat().st_blocks / 2048
    remove(daemon, *names)
    return [
        alone("kvm-idle", [(private + template) / IDLE], "MiB", goal="≤ 12"),
        alone("kvm-idle-host", [host / IDLE], "MiB"),
    ]


def hardware(_: None, rounds: int, programs: str) -> list[Figure]:
    """Checks Firecracker and QEMU under KVM, and measures starts, forks, restores and idle memory on Firecracker."""
    if not os.path.exists("/dev/kvm") or not shutil.which("firecracker"):
        raise SystemExit("error: this needs /dev/kvm and firecracker in PATH; `covey doctor` says how to get them")
    with namespace() as pid, Daemon(programs, pid, place="/var/tmp") as daemon:
        create(daemon, "model", "firecracker")
        bare = BareFirecracker(daemon, "model")
        remove(daemon, "model")
        log = Path(daemon.folder, "log")
        until("both boot templates are built", lambda: log.read_bytes().count(b"boot template built") == len(DRIVERS))
        for driver in DRIVERS:
            check(daemon, driver)
        return starts(daemon, bare, rounds) + density(daemon)
