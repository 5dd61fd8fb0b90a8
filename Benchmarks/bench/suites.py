"""The benchmarks. Each says where its clocks start and stop, and returns figures."""
import os
import re
import subprocess
import tempfile
import time

from .access import access, flood
from .backups import backup_directories, backups
from .cluster import cluster_port, failover, forwarding, overlay, placements, scheduler
from .costs import start_cost
from .density import interfaces, stopped_vms
from .devices import devices
from .docker import build, docker_run, rebuild
from .sandboxes import sandbox_trust, sandboxes
from .figures import alone, against
from .forks import fork_memory, forks, snapshot_pause, starts
from .hardware import hardware
from .http_api import http
from .migration import migration, replication, update
from .networks import network
from .proxy import egress_proxy
from .quicksand import quicksand
from .removals import removals
from .ssh import exec_ssh
from .services import failover_start, host_loss, service_steps
from .stacks import sleepers, stack_fork, wake
from .tasks import metrics, task_rate, task_run
from .templates import idle_memory, templates


def whole(command, environment, limit=60):
    """Seconds from the start of a process to its end."""
    start = time.monotonic()
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=limit)
    taken = time.monotonic() - start
    if done.returncode != 0:
        raise SystemExit(f"error: {' '.join(command)}: {done.stderr.decode().strip()[-500:]}")
    return taken


def milliseconds(values):
    return [value * 1000 for value in values]


def memory(daemon, rounds, programs):
    """Resident and anonymous memory, read from /proc once after a second of rest: daemon and guard without a machine,
    the guest agent and the VMM of an idle machine of 256 MiB."""
    subprocess.run([daemon.covey, "version"], env=daemon.environment, capture_output=True, check=True)
    time.sleep(1)
    figures = []

    def add(name, text, goal=""):
        for key, suffix in (("VmRSS", ""), ("RssAnon", "-anonymous")):
            size = int(re.search(rf"{key}:\s+(\d+) kB", text)[1]) / 1024
            figures.append(alone(name + suffix, [size], "MiB", goal=goal if not suffix else ""))

    def status(pid):
        with open(f"/proc/{pid}/status", encoding="utf-8") as file:
            return file.read()

    add("memory-daemon", status(daemon.process.pid), "80 with 100 machines")
    add("memory-guard", status(daemon.guard()), "8")
    machine = daemon.start("memory")
    time.sleep(1)
    add("memory-vmm", status(machine["status"]["pid"]))
    add("memory-guest-agent", daemon.run("exec", "memory", "--", "cat", "/proc/1/status"), "8")
    daemon.run("vm", "rm", "-f", "memory")
    return figures


REGISTRY = """version: 0.1
log: {level: error}
storage: {filesystem: {rootdirectory: %s/storage}}
http: {addr: "127.0.0.1:%d", secret: x}
"""


def make_image(kind, folder):
    """An image of one layer: a Debian minbase, a gigabyte that does not pack, or 100,000 small files."""
    def shell(line):
        subprocess.run(["bash", "-ceu", line], cwd=folder, check=True, stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL, timeout=900)
    shell(f"[ -d lay ] || umoci init --layout lay; umoci new --image lay:{kind}; umoci unpack --image lay:{kind} b")
    tree = f"{folder}/b/rootfs"
    if kind == "debian":
        shell("mmdebstrap --variant=minbase bookworm deb.tar; tar -C b/rootfs -xf deb.tar; rm deb.tar")
    elif kind == "gigabyte":
        shell("head -c 1000000000 /dev/urandom > b/rootfs/ballast")
    else:
        for outer in range(100):
            os.mkdir(f"{tree}/{outer}")
            for inner in range(1000):
                with open(f"{tree}/{outer}/{inner}", "w", encoding="ascii") as file:
                    file.write(f"file {outer} {inner}\n" * 20)
    shell(f"umoci repack --image lay:{kind} b; rm -rf b")


def pull(daemon, rounds, programs):
    """covey image pull of an image that is not there, until it is ready; against skopeo copy, umoci unpack and
    mke2fs -d of the same image from the same registry. The daemon's peak of resident memory is read per image."""
    figures = []
    with tempfile.TemporaryDirectory(prefix="covey-bench-oci-", dir="/tmp") as folder:
        port = 5000
        with open(f"{folder}/registry.yml", "w", encoding="ascii") as file:
            file.write(REGISTRY % (folder, port))
        registry = subprocess.Popen([*daemon.enter, "docker-registry", "serve", f"{folder}/registry.yml"],
                                    stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            for kind in ("debian", "gigabyte", "files"):
                make_image(kind, folder)
                name = f"127.0.0.1:{port}/bench/{kind}:1"
                subprocess.run([*daemon.enter, "skopeo", "--insecure-policy", "copy", "-q", "--dest-tls-verify=false",
                                f"oci:{folder}/lay:{kind}", f"docker://{name}"], check=True, timeout=600)
                reference = [*daemon.enter, "bash", "-ceu", f"cd {folder}; rm -rf s u e; skopeo --insecure-policy copy -q "
                             f"--src-tls-verify=false docker://{name} oci:s:x; umoci unpack --image s:x u; "
                             "truncate -s 4G e; mke2fs -q -F -t ext4 -d u/rootfs e"]
                ours, theirs, peaks = [], [], []
                for _ in range(rounds):
                    theirs.append(whole(reference, daemon.environment, 600))
                    with open(f"/proc/{daemon.process.pid}/clear_refs", "w", encoding="ascii") as file:
                        file.write("5")
                    ours.append(whole([daemon.covey, "image", "pull", "--plain-http", name], daemon.environment, 600))
                    with open(f"/proc/{daemon.process.pid}/status", encoding="ascii") as file:
                        peaks.append(int(re.search(r"VmHWM:\s+(\d+)", file.read()).group(1)) / 1024)
                    daemon.run("image", "rm", name)
                figures.append(against(f"pull-{kind}", milliseconds(ours), milliseconds(theirs), "ms",
                                       "skopeo, umoci and mke2fs", goal="at most 0.8"))
                figures.append(alone(f"pull-{kind}-memory", peaks, "MiB", goal="under 150"))
        finally:
            registry.kill()
            registry.wait()
    return figures


# Name, function, whether it needs a daemon, whether it needs covey-bench.
SUITES = {
    "templates": (templates, True, False),
    "idle-memory": (idle_memory, True, False),
    "quicksand": (quicksand, False, False),
    "exec-ssh": (exec_ssh, True, False),
    "memory": (memory, True, False),
    "starts": (starts, True, False),
    "forks": (forks, True, False),
    "fork-memory": (fork_memory, True, False),
    "stack-fork": (stack_fork, False, False),
    "wake": (wake, False, False),
    "sleepers": (sleepers, False, False),
    "snapshot-pause": (snapshot_pause, True, False),
    "removals": (removals, True, False),
    "backups": (backups, True, False),
    "backup-directories": (backup_directories, True, False),
    "stopped-vms": (stopped_vms, False, False),
    "interfaces": (interfaces, False, True),
    "pull": (pull, True, False),
    "network": (network, False, False),
    "egress-proxy": (egress_proxy, False, False),
    "scheduler": (scheduler, False, True),
    "placements": (placements, False, True),
    "forwarding": (forwarding, False, False),
    "access": (access, False, False),
    "flood": (flood, False, False),
    "http": (http, False, True),
    "failover": (failover, False, False),
    "failover-start": (failover_start, False, False),
    "host-loss": (host_loss, False, False),
    "service-steps": (service_steps, False, True),
    "migration": (migration, False, False),
    "replication": (replication, False, False),
    "update": (update, False, False),
    "overlay": (overlay, False, False),
    "cluster-port": (cluster_port, False, False),
    "task-run": (task_run, True, False),
    "task-rate": (task_rate, False, True),
    "metrics": (metrics, False, True),
    "sandboxes": (sandboxes, False, False),
    "sandbox-trust": (sandbox_trust, False, False),
    "kvm-starts": (hardware, False, False),
    "kvm-devices": (devices, False, False),
    "start-cost": (start_cost, True, False),
    "docker-run": (docker_run, False, False),
    "build": (build, False, False),
    "rebuild": (rebuild, False, False),
}
