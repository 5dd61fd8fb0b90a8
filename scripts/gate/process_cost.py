"""Measures the CPU time and VM boots of a command, including those of the daemons that it starts or reuses."""

import ctypes
import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

PR_SET_CHILD_SUBREAPER = 36


class Cost(NamedTuple):
    seconds: int
    cpu_seconds: int
    boots: int


def sample() -> tuple[float, set[int]]:
    """The CPU seconds of this process's descendants, dead or alive, and the QEMUs among them that booted a kernel."""
    children: dict[int, list[tuple[int, int]]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError, IndexError):
            stat = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(stat[1]), []).append((int(name), sum(map(int, stat[11:15]))))
    cpu, booted = os.times().children_user + os.times().children_system, set()
    pending = children.pop(os.getpid(), [])
    while pending:
        pid, ticks = pending.pop()
        pending += children.pop(pid, [])
        cpu += ticks / os.sysconf("SC_CLK_TCK")
        with suppress(OSError):
            arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
            if b"qemu-system" in arguments[0] and b"-kernel" in arguments and b"-incoming" not in arguments:
                booted.add(pid)
    return cpu, booted


def measure(command: list[str], environment: dict[str, str], log: Path) -> tuple[int, Cost]:
    """Returns the exit status and the cost. The caller adopts and reaps orphans, so it runs one command at a time."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    cpu_before, running_before = sample()
    booted: set[int] = set()
    start = sampled = time.monotonic()
    with log.open("w") as output:
        process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    while process.returncode is None:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == process.pid:
            process.returncode = os.waitstatus_to_exitcode(status)
        elif pid == 0:
            time.sleep(0.02)
        # An emulated boot takes more than a second, so none is missed.
        if time.monotonic() - sampled >= 1:
            booted |= sample()[1]
            sampled = time.monotonic()
    cost = Cost(round(time.monotonic() - start), round(sample()[0] - cpu_before), len(booted - running_before))
    return process.returncode, cost
