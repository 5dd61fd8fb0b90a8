"""Starts from a boot template, against cold boots and bare QEMU."""
import json
import subprocess
import tempfile
import time
from functools import partial

from .daemon import Daemon, first_byte
from .figures import Figure, against, alone, percentiles
from .forks import available, memory_of, until
from .rawqemu import RawQEMU

STARTS = {"template": [], "cold": ["--cold"]}
# An option with `=` is left to the full argument parser.
LINES = {**STARTS, "parser": ["--label=parser=full"], "volume": ["--volume", "data:/data"], "restart": []}


def templates(daemon: Daemon, rounds: int, _programs: str) -> list[Figure]:
    """`covey run --rm busybox echo x` to its first byte, from a template and with --cold. Reference: raw QEMU.
    run-parser: from a template, with an option that takes the full argument parser.
    run-volume: with a volume. run-restart: the first after a restart of the daemon."""
    taken: dict[str, list[float]] = {name: [] for name in ["raw", *LINES]}
    with tempfile.TemporaryDirectory(prefix="covey-bench-raw-", dir="/tmp") as folder:
        daemon.run("vm", "create", "--cold", "--name", "model", "busybox")
        raw = RawQEMU(daemon.machine("model")["status"]["pid"], daemon.root, folder)
        daemon.run("vm", "rm", "-f", "model")
        raw.run()
        daemon.run("volume", "create", "data", "--size", "1G")
        for _ in range(4 * rounds):
            taken["raw"].append(raw.run() * 1000)
            for name, options in LINES.items():
                if name == "restart":
                    restart(daemon)
                command = [daemon.covey, "run", "--rm", *options, "busybox", "echo", "x"]
                taken[name].append(first_byte(command, daemon.environment) * 1000)
    return [
        *percentiles("run-template", taken["template"], taken["raw"], "raw QEMU", goal="at most 0.33"),
        *percentiles("run-cold", taken["cold"], taken["raw"], "raw QEMU", goal="at most 1.10"),
        *percentiles("run-parser", taken["parser"], taken["template"], "run-template"),
        *percentiles("run-volume", taken["volume"], taken["raw"], "raw QEMU", goal="at most 0.45"),
        *percentiles("run-restart", taken["restart"], taken["raw"], "raw QEMU", goal="at most 0.45"),
    ]


def restart(daemon: Daemon) -> None:
    if daemon.process:
        daemon.process.terminate()
        daemon.process.wait(30)
    with open(f"{daemon.folder}/log", "ab") as log:
        daemon.launch(daemon.enter, log)


def idle_memory(daemon: Daemon, _rounds: int, _programs: str) -> list[Figure]:
    """The memory of each of 50 idle VMs, with their template counted once. Reference: VMs that booted cold."""
    groups = {"template": [f"t{number}" for number in range(50)], "cold": ["c0", "c1", "c2"]}
    for way, names in groups.items():
        for name in names:
            daemon.run("vm", "create", "--name", name, *STARTS[way], "busybox")
    # The cold VMs return their free pages meanwhile.
    time.sleep(15)
    each = {}
    for way, names in groups.items():
        own, shared = memory_of(daemon, names)
        each[way] = (sum(own) + shared) / len(names)
        daemon.run("vm", "rm", "-f", *names, limit=300)
    return [against("idle-memory", [each["template"]], [each["cold"]], "MiB", "a cold VM", goal="at most 0.33")]


def all_ready(daemon: Daemon, count: int) -> bool:
    # Asking more often would slow the guests.
    time.sleep(0.5)
    machines = json.loads(daemon.run("vm", "ls", "-o", "json"))["items"]
    conditions = [condition for machine in machines for condition in machine["status"]["conditions"]]
    return sum(condition.get("reason") == "Started" for condition in conditions) == count


def concurrent_starts(daemon: Daemon, _rounds: int, _programs: str) -> list[Figure]:
    """Until all of N VMs that are created at once are ready."""
    figures = []
    for count in (1, 10, 50):
        if available() < count * 256 + 2048:
            print(f"  left out: {count} VMs, for which the host has too little memory")
            continue
        names = [f"vm{number}" for number in range(count)]
        for way, options in STARTS.items():
            start = time.monotonic()
            clients = [
                subprocess.Popen([daemon.covey, "vm", "create", "-q", "--name", name, *options, "busybox"],
                                 env=daemon.environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                for name in names]
            if late := sum(client.wait(timeout=600) != 0 for client in clients):
                print(f"  {late} of {count} {way} starts exceeded the start timeout; waiting for them")
                until("all VMs are ready", partial(all_ready, daemon, count), limit=600)
            figures.append(alone(f"ready-{way}-{count}", [time.monotonic() - start], "s"))
            if way == "template" and any("template" not in daemon.run("vm", "timeline", name) for name in names):
                raise SystemExit("error: a VM did not start from the template")
            daemon.run("vm", "rm", "-f", *names, limit=300)
    return figures
