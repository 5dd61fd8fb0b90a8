"""Firecracker without Covey: the same kernel, kernel arguments, modules, memory and image, and an init that only mounts the root."""

import json
import subprocess
import threading
import time
from pathlib import Path

from .daemon import Daemon
from .rawqemu import initramfs

INIT = b"""#!/busybox sh
while read -r module; do /busybox insmod "$module"; done </covey/modules
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 -o ro /dev/vda /newroot && echo root mounted
exec /busybox sleep 60
"""


class BareFirecracker:
    def __init__(self, daemon: Daemon, model: str) -> None:
        """Copies the settings of a VM that has booted cold on Firecracker."""
        machine = daemon.machine(model)
        descriptors = Path("/proc", str(machine["status"]["pid"]), "fd")
        arguments = daemon.run("exec", model, "--", "cat", "/proc/cmdline").split()
        shell = subprocess.run(
            ["busybox", "cpio", "-o", "-H", "newc"], cwd="/bin", input=b"busybox\n", capture_output=True, check=True
        )
        archive = Path(daemon.folder, "bare-initramfs")
        archive.write_bytes(initramfs(descriptors / "5", INIT) + shell.stdout)
        image = Path(daemon.root, "images", machine["spec"]["imageID"], "root.ext4")
        settings = {
            "boot-source": {
                "kernel_image_path": str((descriptors / "4").readlink()),
                "initrd_path": str(archive),
                "boot_args": " ".join(word for word in arguments if not word.startswith("virtio_mmio.")),
            },
            "drives": [{"drive_id": "root", "path_on_host": str(image), "is_root_device": False, "is_read_only": True}],
            "machine-config": {"vcpu_count": 1, "mem_size_mib": 256},
        }
        self.settings = Path(daemon.folder, "bare.json")
        self.settings.write_text(json.dumps(settings), encoding="utf-8")

    def run(self) -> float:
        """Milliseconds from the start of the process to the line of its init."""
        command = ["firecracker", "--no-api", "--level", "Error", "--config-file", str(self.settings)]
        start = time.monotonic()
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            deadline = threading.Timer(60, process.kill)
            deadline.start()
            try:
                if not any(b"root mounted" in line for line in process.stdout):
                    raise SystemExit("error: bare Firecracker did not mount its root disk")
                return (time.monotonic() - start) * 1000
            finally:
                deadline.cancel()
                process.kill()
