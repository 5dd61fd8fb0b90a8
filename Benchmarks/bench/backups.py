"""Backups of a running VM, against a snapshot and against restic alone."""
import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from .daemon import Daemon
from .figures import Figure, against, alone
from .forks import longest_silence, timed

LIMIT = 1800
# The random data in the volume of the large backups.
MEBIBYTES = 1024
# The files of the large directory, each with 4 KiB of random data.
FILES = 100_000


class FirstBackup(NamedTuple):
    """A backup into an empty store, the daemon's peak resident memory, and the restic command of that store."""

    seconds: float
    peak_mebibytes: float
    restic: list[str]


def create_vm(daemon: Daemon, name: str, size: str, mebibytes: int) -> None:
    """A VM whose volume has incompressible data. The host writes that, since an emulated guest is slow."""
    daemon.run("volume", "create", name, "--size", size, "--raw")
    volume = json.loads(daemon.run("volume", "inspect", name, "-o", "json"))["metadata"]["id"]
    with next(Path(daemon.root, "volumes", volume).iterdir()).open("r+b") as file:
        for _ in range(mebibytes):
            file.write(os.urandom(1 << 20))
    daemon.run("vm", "create", "--name", name, "--memory", "128M", "--volume", f"{name}:/dev/data", "busybox")


def new_store(daemon: Daemon) -> list[str]:
    """Replaces the store by an empty one. Returns the command that runs restic on it."""
    password = Path(daemon.folder, "password")
    password.write_text("benchmark", encoding="ascii")
    store = f"{daemon.folder}/store"
    shutil.rmtree(store, ignore_errors=True)
    daemon.run("backup", "store", "add", "--replace", "bench", store, "--password-file", str(password))
    os.sync()
    return ["restic", "--no-cache", "--quiet", "--repo", store, "--password-file", str(password)]


def first_backup(daemon: Daemon, name: str) -> FirstBackup:
    restic = new_store(daemon)
    assert daemon.process is not None
    process = Path("/proc", str(daemon.process.pid))
    (process / "clear_refs").write_text("5", encoding="ascii")
    milliseconds, _ = timed(daemon, "backup", "create", name, limit=LIMIT)
    # This waits for the daemon's own listing after the backup.
    daemon.run("backup", "ls")
    peak = re.findall(r"VmHWM:\s+(\d+) kB", (process / "status").read_text(encoding="ascii"))
    return FirstBackup(milliseconds / 1000, int(peak[0]) / 1024, restic)


def restic_alone(daemon: Daemon, restic: list[str]) -> float:
    """The seconds that restic takes for the store's archive as a file, into an empty store."""
    archive = Path(daemon.folder, "disks.tar")
    with archive.open("wb") as file:
        subprocess.run([*restic, "dump", "--path", "/disks.tar", "latest", "/disks.tar"], stdout=file, check=True)
    seconds = restic_backup(daemon, archive)
    archive.unlink()
    return seconds


def restic_backup(daemon: Daemon, path: Path) -> float:
    """The seconds that restic takes for a file or a directory, into an empty store."""
    restic = new_store(daemon)
    start = time.monotonic()
    subprocess.run([*restic, "backup", str(path)], check=True, timeout=LIMIT)
    return time.monotonic() - start


def backup_directories(daemon: Daemon, rounds: int, programs: str) -> list[Figure]:
    """covey backup create of a running VM that shares a directory of many files: its time, and the guest's silence."""
    directory = Path(daemon.folder, "files")
    for number in range(FILES):
        file = directory / str(number // 100) / str(number)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(4096))
    daemon.run("vm", "create", "--name", "files", "--memory", "128M", "--share", f"{directory}:/data", "busybox")
    ours, theirs, silences = [], [], []
    for _ in range(rounds):
        ours.append(first_backup(daemon, "files").seconds)
        theirs.append(restic_backup(daemon, directory))
        silences.append(longest_silence(daemon, "files", "backup", "create", "files"))
        daemon.run("backup", "ls")
    daemon.run("vm", "rm", "-f", "files")
    shutil.rmtree(directory)
    return [
        against("backup-directory", ours, theirs, "s", "restic alone", goal="≤ 1.2"),
        alone("backup-directory-silence", silences, "ms"),
    ]


def backups(daemon: Daemon, rounds: int, programs: str) -> list[Figure]:
    """covey backup create of a running VM: its time, the cost of holes, the daemon's memory and the guest's silence."""
    create_vm(daemon, "large", "2G", MEBIBYTES)
    create_vm(daemon, "small", "1G", 1)
    create_vm(daemon, "empty", "100G", 1)
    daemon.run("vm", "create", "--name", "plain", "--memory", "128M", "busybox")
    pairs: dict[str, list[tuple[float, float]]] = {"first": [], "empty": [], "memory": [], "silence": [], "size": []}
    for number in range(rounds):
        empty = first_backup(daemon, "empty")
        small = first_backup(daemon, "small")
        large = first_backup(daemon, "large")
        pairs["first"].append((large.seconds, restic_alone(daemon, large.restic)))
        pairs["empty"].append((empty.seconds, small.seconds))
        pairs["memory"].append((large.peak_mebibytes, small.peak_mebibytes))
        during_backup = longest_silence(daemon, "large", "backup", "create", "large")
        daemon.run("backup", "ls")
        during_snapshot = longest_silence(daemon, "plain", "snapshot", "create", "plain", f"s{number}")
        pairs["silence"].append((during_backup, during_snapshot))
        pairs["size"].append((during_backup, longest_silence(daemon, "small", "backup", "create", "small")))
        daemon.run("backup", "ls")
    daemon.run("vm", "rm", "-f", "large", "small", "empty", "plain")
    daemon.run("volume", "rm", "--purge", "large", "small", "empty")
    references = [
        ("first", "s", "restic alone", "≤ 1.2"), ("empty", "s", "a 1G volume", "1"),
        ("memory", "MiB", "a backup of 1 MiB", "1"), ("silence", "ms", "a snapshot", "≤ 1"),
        ("size", "ms", "the silence with 1 MiB", "1"),
    ]
    return [
        against(f"backup-{name}", [ours for ours, _ in pairs[name]], [theirs for _, theirs in pairs[name]], unit,
                reference, goal=goal)
        for name, unit, reference, goal in references
    ]
