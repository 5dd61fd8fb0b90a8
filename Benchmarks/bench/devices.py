"""QEMU's disks and interfaces under KVM, with and without each of their settings."""

import json
import os
import re
import shutil
import subprocess
from collections import defaultdict
from pathlib import Path

from .daemon import Daemon
from .figures import Figure, against
from .forks import until
from .namespaces import namespace

SETTINGS = ("vhost-net", "io-thread", "multi-queue")
PLAIN = "plain"
TOOLS = ("fio", "iperf3", "busybox")
CPUS = min(os.cpu_count() or 1, 4)


def register_image(daemon: Daemon) -> None:
    """An image of the host's own tools and their libraries."""
    root = Path(daemon.folder, "tools")
    for tool in TOOLS:
        path = shutil.which(tool)
        if path is None:
            raise SystemExit(f"error: this needs {tool}: apt-get install {tool}")
        libraries = subprocess.run(["ldd", path], capture_output=True, text=True, check=False).stdout
        for file in [path, *re.findall(r"(/\S+) \(", libraries)]:
            target = root / (f"bin/{tool}" if file == path else file.lstrip("/"))
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, target)
    (root / "tmp").mkdir()
    (root / "bin/sh").symlink_to("busybox")
    daemon.run("image", "register", "tools", str(root), limit=900)


def start(daemon: Daemon, name: str) -> None:
    """Boots a VM under a daemon that has only this setting on. The VM keeps it when that daemon is replaced."""
    if daemon.process is not None:
        daemon.process.terminate()
        daemon.process.wait(60)
    values = [f"COVEY_QEMU_{key.upper().replace('-', '_')}={'on' if key == name else 'off'}" for key in SETTINGS]
    with Path(daemon.folder, "log").open("ab") as log:
        daemon.launch([*daemon.enter, "env", *daemon.settings, *values], log)
    options = ["--driver", "qemu", "--accel", "kvm", "--cpus", str(CPUS), "--name", name]
    daemon.run("run", "-d", "--wait", "ready", *options, "tools", "--", "/bin/iperf3", "--server", limit=300)
    until("iperf3 listens", lambda: "5201" in daemon.run("exec", name, "--", "/bin/busybox", "netstat", "-ltn"))


def fio(daemon: Daemon, name: str, *options: str) -> dict[str, dict[str, float]]:
    common = ["--name=a", "--filename=/data", "--size=32m", "--direct=1", "--ioengine=libaio", "--output-format=json"]
    timing = ["--time_based", "--runtime=1", f"--numjobs={CPUS}", "--group_reporting"]
    text = daemon.run("exec", name, "--", "/bin/fio", *common, *timing, *options, limit=300)
    job: dict[str, dict[str, float]] = json.loads(text[text.index("{") :])["jobs"][0]
    return job


def iperf(daemon: Daemon, name: str, *options: str) -> float:
    address = daemon.machine(name)["status"]["addresses"][0].partition("/")[0]
    command = [*daemon.enter, "iperf3", "--json", "--time", "1", "--parallel", str(CPUS), "--client", address, *options]
    report = json.loads(subprocess.run(command, capture_output=True, check=True, timeout=300).stdout)
    return float(report["end"]["sum_received"]["bits_per_second"]) / 8e6


def devices(_: None, rounds: int, programs: str) -> list[Figure]:
    """fio and iperf3 in QEMU VMs under KVM that have one setting on each. Reference: a VM with none."""
    if not os.path.exists("/dev/kvm") or not os.path.exists("/dev/vhost-net"):
        raise SystemExit("error: this needs /dev/kvm and /dev/vhost-net")
    values: dict[tuple[str, str], list[float]] = defaultdict(list)
    settings = {"COVEY_MACHINE_BOOT_TEMPLATES": "0"}
    with namespace() as pid, Daemon(programs, pid, place="/var/tmp", settings=settings) as daemon:
        register_image(daemon)
        for name in (PLAIN, *SETTINGS):
            start(daemon, name)
        for _round in range(min(rounds, 3)):
            for name in (PLAIN, "io-thread", "multi-queue"):
                reads = fio(daemon, name, "--rw=randread", "--bs=4k", "--iodepth=32")
                writes = fio(daemon, name, "--rw=write", "--bs=1m", "--iodepth=4")
                values[name, "random-read"].append(reads["read"]["iops"])
                values[name, "write"].append(writes["write"]["bw_bytes"] / 1e6)
            for name in (PLAIN, "vhost-net", "multi-queue"):
                values[name, "receive"].append(iperf(daemon, name))
                values[name, "send"].append(iperf(daemon, name, "--reverse"))
    return [
        against(f"{name}-{work}", found, values[PLAIN, work], unit, "the setting off", better="more")
        for (name, work), found in values.items()
        for unit in ["/s" if work == "random-read" else "MB/s"]
        if name != PLAIN
    ]
