"""Measures the CPU time and VM boots of a command, including those of the daemons that it starts or reuses."""

import ctypes
import os
import subprocess
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

PR_SET_CHILD_SUBREAPER = 36


class Cost(NamedTuple):
    seconds: int
    cpu_seconds: int
    boots: int
    # Spent on fixtures that are kept between runs, and not part of the other times.
    fixture_seconds: int = 0


class Sample(NamedTuple):
    time: float
    cpu_seconds: float
    # The QEMUs that booted a kernel.
    booted: set[int]
    is_at_fixture: bool


def has_fixture_lock(pid: int) -> bool:
    """A test keeps a fixture's lock file open while it builds the fixture, or waits for it."""
    fixtures = os.environ.get("COVEY_FIXTURES")
    if not fixtures:
        return False
    files = [Path(os.path.realpath(link)) for link in Path(f"/proc/{pid}/fd").iterdir()]
    return any(file.suffix == ".lock" and file.parent == Path(fixtures).resolve() for file in files)


def sample() -> Sample:
    """Of this process's descendants, dead or alive."""
    children: dict[int, list[tuple[int, int]]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError, IndexError):
            stat = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(stat[1]), []).append((int(name), sum(map(int, stat[11:15]))))
    cpu, booted = os.times().children_user + os.times().children_system, set()
    is_at_fixture = False
    pending = children.pop(os.getpid(), [])
    while pending:
        pid, ticks = pending.pop()
        pending += children.pop(pid, [])
        cpu += ticks / os.sysconf("SC_CLK_TCK")
        with suppress(OSError):
            arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
            if b"qemu-system" in arguments[0] and b"-kernel" in arguments and b"-incoming" not in arguments:
                booted.add(pid)
            if arguments[0].endswith(b".xctest"):
                is_at_fixture |= has_fixture_lock(pid)
    return Sample(time.monotonic(), cpu, booted, is_at_fixture)


def total(samples: list[Sample]) -> Cost:
    counted = [(old, new) for old, new in pairwise(samples) if not new.is_at_fixture]
    seconds = sum(new.time - old.time for old, new in counted)
    cpu_seconds = sum(new.cpu_seconds - old.cpu_seconds for old, new in counted)
    booted = {pid for _, new in counted for pid in new.booted} - samples[0].booted
    return Cost(round(seconds), round(cpu_seconds), len(booted), round(samples[-1].time - samples[0].time - seconds))


def measure(command: list[str], environment: dict[str, str], log: Path) -> tuple[int, Cost]:
    """Returns the exit status and the cost. The caller adopts and reaps orphans, so it runs one command at a time."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    samples = [sample()]
    with log.open("w") as output:
        process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    while process.returncode is None:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == process.pid:
            process.returncode = os.waitstatus_to_exitcode(status)
        elif pid == 0:
            time.sleep(0.02)
        # An emulated boot takes more than a second, so none is missed.
        if time.monotonic() - samples[-1].time >= 1:
            samples.append(sample())
    return process.returncode, total([*samples, sample()])
