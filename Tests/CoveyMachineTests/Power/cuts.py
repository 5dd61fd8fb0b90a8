"""Cuts a host's power during each operation in turn: cuts.py sqlite|etcd [OPERATION...]

COVEY_POWER_CUTS is the number of cuts, and COVEY_SEED chooses their moments.
"""

import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import operations
from host import Host, eventually, run
from operations import REGISTRY, SMALL


def prepare(host, store):
    host.boot()
    if store == "etcd":
        host.covey("cluster init -q --advertise 192.0.2.1")
    host.covey(f"kernel import {os.environ['KERNEL']}")
    (host.directory / "key").write_text("a password for the test")
    host.covey(f"backup store add local {host.disk}/backups --password-file {host.directory}/key")
    host.covey("volume create data --size 32M")
    host.covey(f"vm create --name web --no-start {SMALL} busybox")
    host.covey(f"vm create --name db {SMALL} --volume data:/data busybox")
    # While SQLite's log grows, each commit also commits the file system's journal, which hides a missing sync.
    log = host.root / "state/store.sqlite-wal"
    size = 0
    while store == "sqlite" and size != log.stat().st_size:
        size = log.stat().st_size
        for number in range(10):
            host.covey(f"vm set db --label filler={size}-{number}")


def interrupt(host, line, delay):
    """Runs a command, and freezes the host after `delay` seconds or at its end. Returns whether it succeeded."""
    with subprocess.Popen(host.command(line), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as client:
        with contextlib.suppress(subprocess.TimeoutExpired):
            client.wait(delay)
        host.freeze()
        # A response may be on its way.
        with contextlib.suppress(subprocess.TimeoutExpired):
            client.wait(0.3)
        code = client.poll()
        client.kill()
        assert code in (0, None), f"covey {line}: {client.stderr.read()}"
    return code == 0


def cut(host, operation, name, delay):
    """Returns how long the command ran, whether it was acknowledged, and whether unsynced data was lost."""
    kept = f"{name}-kept"
    operations.write(host, "db", name, f"/{kept}", f"/data/{kept}")
    steps = operation(host, name)
    line = next(steps)
    synced = host.disk / "synced"
    synced.write_text(name)
    run("sync", synced, host.disk)
    unsynced = host.disk / f"unsynced-{name}"
    unsynced.write_text(name)
    begun = time.monotonic()
    acknowledged = interrupt(host, line, delay)
    duration = min(delay, time.monotonic() - begun)
    print(f"{name}: covey {line}: {'acknowledged' if acknowledged else 'cut'} after {duration:.2f} s", flush=True)
    host.lose_power()
    assert synced.read_text() == name
    was_real = not unsynced.exists() or unsynced.read_text() != name
    host.boot()
    operations.settle(host)
    with contextlib.suppress(StopIteration):
        steps.send(acknowledged)
    assert operations.read(host, "db", f"/{kept}", f"/data/{kept}") == [name, name]
    return duration, acknowledged, was_real


def cut_repeatedly(host, chosen):
    """The first cut of an operation follows its acknowledgement at once, and shows how long it takes."""
    chance = random.Random(os.environ.get("COVEY_SEED"))
    count = int(os.environ.get("COVEY_POWER_CUTS", "50"))
    durations = {}
    acknowledged_cuts = 0
    real_cuts = 0
    for number in range(count):
        operation = chosen[number % len(chosen)]
        delay = chance.uniform(0, 1.1 * durations[operation]) if operation in durations else 300
        duration, acknowledged, was_real = cut(host, operation, f"cut{number}", delay)
        durations.setdefault(operation, duration)
        acknowledged_cuts += acknowledged
        real_cuts += was_real
    print(f"{count} cuts, {acknowledged_cuts} after the acknowledgement; {real_cuts} lost an unsynced control file")
    assert real_cuts > count / 2, "something syncs the whole disk, so the cuts show little"
    assert host.names("vm") == {"db", "web"} and host.names("volume") == {"data"}
    host.covey("trash purge --superseded")
    leaks = host.attempt("doctor --leaks")
    assert leaks.returncode == 0, leaks.stdout + leaks.stderr


@contextlib.contextmanager
def registry(directory):
    settings = directory / "registry.yml"
    storage = f"storage: {{filesystem: {{rootdirectory: {directory}/registry}}}}"
    settings.write_text(f"version: 0.1\n{storage}\nhttp: {{addr: '{REGISTRY}', secret: x}}\n")
    log = directory / "registry.log"
    with log.open("w") as out, subprocess.Popen(["docker-registry", "serve", settings], stdout=out, stderr=out) as server:
        try:
            eventually("the registry listens", lambda: "listening on" in log.read_text())
            yield
        finally:
            server.kill()


def main(store, *names):
    run("ip", "-batch", "-", stdin="link set lo up\naddress add 192.0.2.1/32 dev lo\n")
    directory = Path(tempfile.mkdtemp(prefix="cvy-m-power-", dir="/tmp"))
    directory.chmod(0o755)
    host = Host(directory)
    try:
        with registry(directory):
            prepare(host, store)
            cut_repeatedly(host, [getattr(operations, name) for name in names] or operations.ALL)
    except AssertionError:
        print(host.log.read_text()[-6000:], file=sys.stderr)
        raise
    finally:
        host.end()
        shutil.rmtree(directory)


main(*sys.argv[1:])
