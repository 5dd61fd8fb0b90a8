"""Starts from a boot template, against cold boots and bare QEMU."""
import tempfile
import time

from .daemon import Daemon, first_byte
from .figures import Figure, against, percentiles
from .forks import memory_of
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
