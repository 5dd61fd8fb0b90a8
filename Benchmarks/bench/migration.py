"""Live migration and replication between the nodes of scripts/local-cluster."""

import contextlib
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .cluster import LocalCluster
from .figures import Figure, against
from .rawqemu import initramfs

IDLE_INIT = b"#include <unistd.h>\nint main(void) { for (;;) pause(); }\n"
RAW_INIT = Path(__file__).resolve().parents[1] / "raw-init.c"
# Linked with raw-init.c, this leaves the guest idle once it has mounted its root.
NO_POWER_OFF = b"#include <unistd.h>\nint reboot(int command) { for (;;) pause(); }\n"


class BareQEMU:
    """An idle guest with the memory and the disk size of the measured VM, and a QMP connection."""

    def __init__(self, monitor: socket.socket) -> None:
        self.stream = monitor.makefile("rw")
        self.events: list[Any] = []
        self.stream.readline()
        self.call("qmp_capabilities")

    def call(self, command: str, arguments: object = None) -> Any:
        self.stream.write(json.dumps({"execute": command, "arguments": arguments or {}}) + "\n")
        self.stream.flush()
        while "event" in (message := json.loads(self.stream.readline())):
            self.events.append(message)
        if "error" in message:
            raise SystemExit(f"error: bare QEMU refused {command}: {message['error']}")
        return message["return"]

    def wait(self, name: str, status: str | None = None) -> float:
        """The time of an event, in seconds."""
        while True:
            for event in self.events:
                if event["event"] == name and event.get("data", {}).get("status") == status:
                    self.events.remove(event)
                    return float(event["timestamp"]["seconds"] + event["timestamp"]["microseconds"] / 1e6)
            self.events.append(json.loads(self.stream.readline()))

    def wait_for_mount(self) -> None:
        """Returns once the guest has flushed its disk, as it does when it mounts it."""
        for _attempt in range(120):
            if self.call("query-blockstats")[0]["stats"]["flush_operations"]:
                return
            time.sleep(0.25)
        raise SystemExit("error: the guest of bare QEMU does not mount its disk")

    def enable(self, *names: str) -> None:
        self.call("migrate-set-capabilities", {"capabilities": [{"capability": name, "state": True} for name in names]})


def kernel_arguments() -> str:
    """Those of Covey's emulated VMs. A guest that has to calibrate its TSC may hang early in its boot."""
    khz = int(float(re.findall(r"cpu MHz\s*: ([\d.]+)", Path("/proc/cpuinfo").read_text())[0]) * 1000)
    timers = f"tsc_early_khz={khz} lpj={2 * khz} tsc=reliable no_timer_check"
    return f"quiet reboot=t panic=-1 console=ttyS0 pci=off {timers} mitigations=off cryptomgr.notests"


@contextlib.contextmanager
def bare_qemu(disk: Path, kernel: Path, initrd: Path, *more: str, image: Path | None = None) -> Iterator[BareQEMU]:
    disk.unlink(missing_ok=True)
    if image:
        subprocess.run(["cp", "--sparse=always", "--no-preserve=mode", image, disk], check=True)
    with disk.open("ab") as file:
        file.truncate(8 << 30)
        os.fsync(file.fileno())
    ours, theirs = socket.socketpair()
    ours.settimeout(120)
    options = f"""-machine microvm,rtc=on,memory-backend=mem0 -bios qboot.rom -accel tcg,thread=multi -cpu max -nodefaults
        -m {(512 << 20) + 8192}B -object memory-backend-memfd,id=mem0,size={(512 << 20) + 8192} -display none
        -kernel {kernel} -initrd {initrd} -serial null -no-reboot -device virtio-blk-device,drive=disk,serial=covey-root
        -blockdev driver=raw,node-name=disk,discard=unmap,file.driver=file,file.discard=unmap,file.filename={disk}
        -chardev socket,id=qmp,fd={theirs.fileno()} -qmp chardev:qmp"""
    command = ["qemu-system-x86_64", *options.split(), "-append", kernel_arguments(), *more]
    with subprocess.Popen(command, pass_fds=[theirs.fileno()]) as process:
        try:
            yield BareQEMU(ours)
        finally:
            process.kill()
            ours.close()
            theirs.close()


def bare_initrd(path: Path, original: Path, program: bytes, *sources: Path) -> Path:
    """Writes Covey's initramfs with another init, which is compiled from C."""
    subprocess.run(["gcc", "-static", "-o", path, *sources, "-xc", "-"], input=program, check=True)
    path.write_bytes(initramfs(original, path.read_bytes()))
    return path


def bare_downtime(directory: str, kernel: Path, initrd: Path, image: Path | None = None) -> float:
    """Milliseconds from STOP to RESUME, with the same commands as Covey, over Unix sockets.

    Without an image the disk is empty, so its mirror has nothing to copy or to sync.
    """
    disks, memory = {"path": f"{directory}/nbd"}, f"unix:{directory}/memory"
    with (
        bare_qemu(Path(directory, "source.raw"), kernel, initrd, image=image) as source,
        bare_qemu(Path(directory, "target.raw"), kernel, initrd, "-S", "-incoming", "defer") as target,
    ):
        # The guest boots.
        time.sleep(4)
        if image:
            source.wait_for_mount()
        target.enable("events", "late-block-activate")
        target.call("nbd-server-start", {"addr": {"type": "unix", "data": disks}})
        target.call("block-export-add", {"type": "nbd", "id": "disk", "node-name": "disk", "writable": True})
        target.call("migrate-incoming", {"uri": memory})
        server = {"type": "unix", **disks}
        source.call(
            "blockdev-add", {"driver": "nbd", "node-name": "far", "export": "disk", "discard": "unmap", "server": server}
        )
        source.call(
            "blockdev-mirror",
            {"job-id": "mirror", "device": "disk", "target": "far", "sync": "full", "copy-mode": "write-blocking"},
        )
        source.wait("BLOCK_JOB_READY")
        source.enable("events", "pause-before-switchover")
        source.call("migrate-set-parameters", {"downtime-limit": 30, "max-bandwidth": 1 << 40})
        source.call("migrate", {"uri": memory})
        source.wait("MIGRATION", "pre-switchover")
        source.call("block-job-cancel", {"device": "mirror"})
        source.wait("BLOCK_JOB_COMPLETED")
        source.call("migrate-continue", {"state": "pre-switchover"})
        target.wait("MIGRATION", "completed")
        target.call("nbd-server-stop")
        target.call("cont")
        return (target.wait("RESUME") - source.wait("STOP")) * 1000


def migration(_: None, rounds: int, programs: str) -> list[Figure]:
    """The pause of an idle VM's live migration, as its source logs it. References: two bare QEMUs.

    One has an empty disk, and the other has mounted the VM's image.
    """
    with LocalCluster(programs) as cluster:
        directory = cluster.directory
        cluster.covey("a", "vm", "create", "--name", "bench", "--node", "a", "--memory", "512M", "busybox")
        kernels = Path(f"{directory}/a/kernels")
        kernel, original = next(kernels.glob("*/vmlinux*")), next(kernels.glob("*/initramfs*"))
        image = next(Path(f"{directory}/a").rglob("root.ext4"))
        idle = bare_initrd(Path(directory, "idle.cpio"), original, IDLE_INIT)
        mounting = bare_initrd(Path(directory, "mounting.cpio"), original, NO_POWER_OFF, RAW_INIT)

        def downtime(source: str, target: str) -> float:
            cluster.covey("a", "vm", "migrate", "bench", "--to", target, "--mode", "live")
            return float(re.findall(r"downtime-ms=(\d+)", Path(f"{directory}/{source}.log").read_text())[-1])

        samples = [
            (
                downtime(source, target),
                bare_downtime(directory, kernel, idle),
                bare_downtime(directory, kernel, mounting, image),
            )
            for source, target in [("a", "b"), ("b", "a")] * rounds
        ]
    ours, empty, mounted = zip(*samples, strict=True)
    return [
        against("migration-downtime", ours, empty, "ms", "bare QEMU", goal="3"),
        against("migration-downtime-image", ours, mounted, "ms", "bare QEMU with the image mounted", goal="3"),
    ]


def received(cluster: LocalCluster, vm: str) -> float:
    """Waits for a VM's replica of this moment. Returns the megabytes that node b has received so far."""
    now = datetime.now(UTC)
    for _attempt in range(240):
        taken = cluster.inspect(vm)["status"].get("replica", {}).get("takenAt")
        if taken and datetime.fromisoformat(taken) > now:
            link = json.loads(cluster.script("in", "b", "ip", "-j", "-s", "link", "show", "eth0"))[0]
            return float(link["stats64"]["rx"]["bytes"] / 1e6)
        time.sleep(0.5)
    raise SystemExit("error: the VM gets no replica")


def update(_: None, rounds: int, programs: str) -> list[Figure]:
    """What the replica's node receives during an update of a service. Reference: the data in its volume."""
    with LocalCluster(programs) as cluster:

        def writer() -> str:
            return cluster.covey("a", "vm", "ls", "-q").decode().split()[0]

        def traffic() -> float:
            before = received(cluster, writer())
            cluster.covey("a", "service", "update", "bench", "--force")
            return received(cluster, writer()) - before

        cluster.covey("a", "node", "cordon", "b")
        cluster.covey("a", "node", "cordon", "c")
        cluster.covey("a", "volume", "create", "data", "--size", "1G")
        options = ["--min-ready", "1s", "--ha", "--replicate", "2s", "--volume", "data:/data"]
        cluster.covey("a", "service", "create", "--name", "bench", *options, "busybox", "sleep", "3600")
        cluster.covey("a", "node", "uncordon", "b")
        cluster.covey("a", "exec", writer(), "sh", "-c", "dd if=/dev/urandom of=/data/old bs=1M count=256 conv=fsync")
        sizes = [traffic() for _round in range(rounds)]
        return [against("update", sizes, [(256 << 20) / 1e6] * rounds, "MB", "the volume's data")]


def replication(_: None, rounds: int, programs: str) -> list[Figure]:
    """What the replica's node receives from the network after a guest has written. Reference: the written bytes."""
    with LocalCluster(programs) as cluster:
        cluster.covey("a", "node", "cordon", "b")
        cluster.covey("a", "node", "cordon", "c")
        cluster.covey("a", "vm", "create", "--name", "bench", "--ha", "--replicate", "2s", "busybox")
        cluster.covey("a", "node", "uncordon", "b")
        cluster.covey("a", "exec", "bench", "sh", "-c", "dd if=/dev/urandom of=/old bs=1M count=128 2>/dev/null; sync")

        def traffic(mebibytes: int) -> float:
            before = received(cluster, "bench")
            write = f"dd if=/old of=/new bs=1M count={mebibytes} conv=notrunc,fsync 2>/dev/null"
            cluster.covey("a", "exec", "bench", "sh", "-c", write)
            return received(cluster, "bench") - before

        return [
            against(
                f"replication-{size}",
                [traffic(size) for _round in range(rounds)],
                [(size << 20) / 1e6] * rounds,
                "MB",
                "the written bytes",
            )
            for size in (4, 16, 64)
        ]
