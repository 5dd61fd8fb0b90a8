"""Removals of VMs, volumes, snapshots and stacks."""

from collections import defaultdict
from pathlib import Path

from .daemon import Daemon
from .figures import Figure, alone
from .stacks import milliseconds_of

STACK = """stack: shop
volumes:
  data: {size: 256M}
machines:
  db: {image: busybox, args: [sh, -c, 'trap exit TERM; sleep 1000 & wait'], volumes: ['data:/data']}
"""


def removals(daemon: Daemon, rounds: int, _: str) -> list[Figure]:
    """Each command from its start to its end, with its defaults. Compare another release with --beside."""
    times: dict[str, list[float]] = defaultdict(list)

    def measure(name: str, line: str) -> None:
        times[name].append(milliseconds_of(lambda: daemon.run(*line.split(), limit=120)))

    file = Path(daemon.folder, "stack.yaml")
    file.write_text(STACK, encoding="utf-8")
    for _round in range(2 * rounds):
        for name, mebibytes in (("empty", 0), ("filled", 200)):
            daemon.run("volume", "create", name, "--size", "256M")
            fill = f"dd if=/dev/zero of=/data/file bs=1M count={mebibytes}"
            daemon.run("run", "--rm", "--volume", f"{name}:/data", "busybox", "--", *fill.split(), limit=300)
            measure(f"rm-volume.{name}", f"volume rm {name}")
        daemon.start("web")
        daemon.run("snapshot", "create", "web", "early", limit=120)
        measure("rm-snapshot", "snapshot rm early")
        measure("rm-vm", "vm rm -f web")
        for name, option in (("without-volumes", ""), ("with-volumes", "--volumes")):
            daemon.run("apply", "-f", str(file), limit=120)
            # A command that has not begun yet stops sooner.
            daemon.run("exec", "db", "--", "sh", "-c", "until pidof sleep; do usleep 10000; done", limit=120)
            measure(f"rm-stack.{name}", f"stack rm shop {option}")
    return [alone(name, values, "ms") for name, values in times.items()]
