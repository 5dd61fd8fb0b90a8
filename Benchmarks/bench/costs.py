"""What a VM's life costs the daemon."""

import re
import signal
import subprocess
import time
from pathlib import Path

from .daemon import Daemon
from .figures import Figure, alone

# Includes the audit log's flush, which follows within 2 s.
SETTLE = 2.5


def pid_of(daemon: Daemon) -> int:
    if daemon.process is None:
        raise SystemExit("error: the daemon has not started")
    return int(daemon.process.pid)


def cpu_time(daemon: Daemon) -> float:
    """Milliseconds of all its threads and of the children that it has waited for."""
    pid = pid_of(daemon)
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
    # The id of another process's CPU clock, as clock_getcpuclockid(3) makes it.
    own = time.clock_gettime(~pid << 3 | 2)
    return own * 1000 + (int(fields[13]) + int(fields[14])) * 10


def start_cpu(daemon: Daemon, *options: str) -> float:
    """The daemon's milliseconds for one `run -d --wait ready`."""
    before = cpu_time(daemon)
    daemon.run("run", "-d", "--wait", "ready", "--name", "timed", *options, "busybox", "sleep", "1000", limit=120)
    used = cpu_time(daemon) - before
    daemon.run("vm", "rm", "-f", "timed", limit=120)
    return used


def traced_run(daemon: Daemon) -> str:
    """The daemon's flushes and new programs during one `run --rm`."""
    log = Path(daemon.folder, "trace")
    calls = "trace=fsync,fdatasync,syncfs,sync_file_range,execve"
    command = ["strace", "-f", "-y", "-o", str(log), "-e", calls, "-p", str(pid_of(daemon))]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as tracer:
        try:
            if tracer.stderr is None or b"attached" not in tracer.stderr.readline():
                raise SystemExit("error: strace cannot attach to the daemon")
            daemon.run("run", "--rm", "busybox", "true", limit=120)
            time.sleep(SETTLE)
        finally:
            tracer.send_signal(signal.SIGINT)
            tracer.communicate(timeout=30)
    return log.read_text(encoding="utf-8")


def start_cost(daemon: Daemon, rounds: int, _: str) -> list[Figure]:
    """The daemon's flushes and runs of nft for one `run --rm`, by strace, and its CPU time for one start."""
    daemon.start("neighbour")
    time.sleep(SETTLE)
    traces = [traced_run(daemon) for _round in range(2 * rounds)]
    used = [start_cpu(daemon) for _round in range(2 * rounds)]
    daemon.run("vm", "rm", "-f", "neighbour")
    flushes = [len(re.findall(r"^\d+ +\w*sync\w*\(", trace, re.MULTILINE)) for trace in traces]
    # The daemon's periodic check of its firewall runs nft too, but not in every trace.
    programs = min(len(re.findall(r'execve\("\S*/nft"', trace)) for trace in traces)
    return [
        alone("run-flushes", flushes, "calls", goal="≤ 10"),
        alone("run-nft", [programs], "runs", goal="0"),
        alone("start-cpu", used, "ms"),
    ]
