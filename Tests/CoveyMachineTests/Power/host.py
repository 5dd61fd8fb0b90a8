"""A host whose disk is a loop-mounted file, so that a copy of the file has only what the host has written out."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
import uuid
from pathlib import Path

# Runs its arguments after prctl(PR_SET_CHILD_SUBREAPER), which an exec keeps.
SUBREAPER = "import ctypes, os, sys; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0); os.execvp(sys.argv[1], sys.argv[1:])"


def run(*command, stdin=None):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def eventually(what, condition):
    end = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < end, f"timed out until {what}"
        time.sleep(0.1)


def processes():
    """The state and the parent of each process."""
    found = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            state, parent = path.read_text().rpartition(") ")[2].split()[:2]
            found[int(path.parent.name)] = (state, int(parent))
    return found


class Host:
    def __init__(self, directory):
        self.directory = directory
        self.image = directory / "disk.img"
        self.disk = directory / "d"
        self.root = self.disk / "r"
        self.log = directory / "daemon.log"
        self.init = None
        run("truncate", "-s", "16G", self.image)
        run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", self.image)
        self.disk.mkdir()
        self.mount()
        (self.root / "config.yaml").write_text("network:\n  mode: off\n")
        run("sync", "--file-system", self.disk)

    def mount(self):
        # The journal is committed only when somebody syncs. Discards keep the file small.
        run("mount", "-o", "loop,commit=3000,discard", self.image, self.disk)
        (self.root / "run").mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", "mode=0700", "run", self.root / "run")

    def command(self, line):
        return [os.environ["COVEY"], "--host", f"unix:{self.root}/covey.sock", *shlex.split(line)]

    def attempt(self, line):
        return subprocess.run(self.command(line), capture_output=True, text=True, timeout=300, check=False)

    def covey(self, line):
        return run(*self.command(line))

    def items(self, noun):
        return json.loads(self.covey(f"{noun} ls -o json") or "{}").get("items", [])

    def names(self, noun):
        return {item["metadata"]["name"] for item in self.items(noun)}

    def boot(self):
        """Starts the daemon with a new boot id, below a process that inherits all that it leaves."""
        boot_id = self.directory / "boot_id"
        boot_id.write_text(f"{uuid.uuid4()}\n")
        script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id; "$@" || touch "$0.failed"; exec sleep 3600'
        daemon = [os.environ["COVEY"], "daemon", "--root", self.root]
        with self.log.open("a") as log:
            self.init = subprocess.Popen(
                [sys.executable, "-c", SUBREAPER, "unshare", "--mount", "sh", "-ec", script, boot_id, *daemon],
                env=os.environ | {"COVEY_GUEST_KERNEL_ARGUMENTS": "norandmaps"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        failed = Path(f"{boot_id}.failed")
        eventually("the daemon responds", lambda: failed.exists() or self.attempt("ps -q").returncode == 0)
        assert not failed.exists(), "the daemon has ended"

    def descendants(self):
        table = processes()
        found = [self.init.pid]
        for pid in found:
            found += [child for child, (_, parent) in table.items() if parent == pid]
        return {pid: table[pid][0] for pid in found if pid in table}

    def freeze(self):
        """Stops every process, also one that is forked meanwhile. A parent that waits in vfork shows as D."""
        signalled = set()
        while fresh := self.descendants().keys() - signalled:
            for pid in fresh:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
            signalled |= fresh

    def writes(self):
        """The number of finished writes of the loop device, and that of its requests in flight."""
        device = self.disk.stat().st_dev
        fields = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
        return int(fields[4]) + int(fields[11]), int(fields[8])

    def lose_power(self):
        """Replaces the disk of the frozen host with what had reached it."""
        copy = self.directory / "next.img"

        def copied_at_rest():
            before = self.writes()
            run("cp", "--sparse=always", self.image, copy)
            return before == self.writes() and before[1] == 0

        eventually("the disk is at rest", copied_at_rest)
        self.end()
        copy.replace(self.image)
        self.mount()

    def end(self):
        """Kills the processes, and removes the cgroups and mounts, as a reboot would."""
        if self.init:
            self.freeze()
            for pid in reversed(self.descendants()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.init.wait()
            self.init = None
        identity = self.root / "state/identity.json"
        if identity.exists():
            name = f"covey-{json.loads(identity.read_text())['instance']}"
            eventually("the cgroups are gone", lambda: remove_cgroups(name))
        run("umount", "--recursive", "--lazy", self.disk)


def remove_cgroups(name):
    patterns = ["(", "-name", name, "-o", "-path", f"*/{name}/*", ")"]
    command = ["find", "/sys/fs/cgroup", "-ignore_readdir_race", "-depth", "-type", "d", *patterns, "-delete"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
