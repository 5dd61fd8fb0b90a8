"""Debian hosts with their own systemd, apt and network: containers on a switch that leads nowhere else."""

import contextlib
import json
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.parse
from pathlib import Path

HERE = Path(__file__).resolve().parent
ENVIRONMENT = ["PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"]


def run(*command, check=True):
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0 or not check, f"{command[-1]}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def eventually(condition):
    """A command that fails counts as false."""
    end = time.monotonic() + 300
    while time.monotonic() < end:
        with contextlib.suppress(AssertionError):
            if result := condition():
                return result
        time.sleep(2)
    result = condition()
    assert result
    return result


class Switch(contextlib.ExitStack):
    """Leaving it removes its hosts."""

    def __init__(self):
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="cvy-pkg-")))
        self.namespace = self.add_namespace("switch")
        self.ip("link add name switch up address 02:00:00:00:00:64 type bridge")
        self.ip("address add 192.0.2.100/24 dev switch")

    def add_namespace(self, name):
        namespace = f"{self.directory.name}-{name}"
        run("ip", "netns", "add", namespace)
        self.callback(run, "ip", "netns", "delete", namespace)
        run("ip", "netns", "exec", namespace, HERE.parents[2] / "scripts/reset-network")
        return namespace

    def ip(self, line, namespace=None):
        run("ip", "-n", namespace or self.namespace, *line.split())

    def start(self, *command, **options):
        """A process that ends with the switch, or with this program."""
        process = self.enter_context(subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], **options))
        self.callback(process.kill)
        return process


class Host:
    """A copy of a root file system, named a, b or c, at 192.0.2.1, .2 or .3."""

    def __init__(self, switch, name, root):
        self.switch = switch
        self.name = name
        self.address = f"192.0.2.{'abc'.index(name) + 1}"
        self.root = switch.directory / name
        self.namespace = switch.add_namespace(name)
        self.enter_network = ["nsenter", f"--net=/run/netns/{self.namespace}"]
        switch.ip(f"link add name to-{name} master switch up type veth peer name eth0 netns {self.namespace}")
        for line in ("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0"):
            switch.ip(line, self.namespace)
        run("cp", "-a", "--reflink=auto", root, self.root)
        self.write("/etc/hostname", name)
        self.write("/etc/machine-id", "")
        self.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        self.boot()
        self.relay_mirror()
        switch.push(self.report_failure)

    def boot(self):
        self.cgroup = Path(run("findmnt", "-fnt", "cgroup2", "-o", "TARGET")) / self.namespace
        self.cgroup.mkdir()
        self.switch.callback(self.power_off)
        join = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.cgroup, *self.enter_network]
        unshare = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child"]
        parent = self.switch.start(*join, *unshare, HERE / "boot.sh", self.root, stdin=subprocess.DEVNULL)
        self.pid = eventually(lambda: run("pgrep", "-xP", str(parent.pid), "systemd"))
        # systemd can enable controllers only in a cgroup without processes.
        (self.cgroup / "init.scope").mkdir(exist_ok=True)
        (self.cgroup / "init.scope/cgroup.procs").write_text(str(parent.pid))
        eventually(lambda: self.sh("systemctl is-active multi-user.target"))

    def relay_mirror(self):
        """Makes the package mirror, and nothing else outside the switch, reachable."""
        mirror = urllib.parse.urlsplit((self.root / "etc/apt/sources.list").read_text().split()[1])
        self.write("/etc/hosts", f"127.0.0.1 localhost {self.name}\n")
        self.relay(mirror.hostname, mirror.port or socket.getservbyname(mirror.scheme), "127.0.0.2")

    def relay(self, name, port, address):
        """Makes one server reachable by its name, at a loopback address."""
        self.sh(f"echo {address} {name} >>/etc/hosts")
        proxy = "/usr/lib/systemd/systemd-socket-proxyd"
        listen = ["systemd-socket-activate", "-l"]
        outside = ["nsenter", "-t", self.pid, "-m", "-p", *listen, f"/run/{name}", proxy]
        self.switch.start(*outside, f"{socket.gethostbyname(name)}:{port}", stderr=subprocess.DEVNULL)
        self.sh(f"systemd-run --socket-property ListenStream={address}:{port} {proxy} /run/{name}")
        eventually(lambda: self.sh(f"ls /run/{name}"))

    def sh(self, script, check=True):
        return run("nsenter", "-t", self.pid, "-a", "env", "-iC", "/root", *ENVIRONMENT, "bash", "-ec", script, check=check)

    def read(self, line):
        return json.loads(self.sh(f"covey {line} -o json"))

    def write(self, path, text):
        (self.root / path.lstrip("/")).write_text(text)

    def take(self, path):
        """Copies a file to the home directory, and returns its name."""
        return Path(shutil.copy(path, self.root / "root")).name

    def install(self, package):
        self.sh(f"apt-get update && apt-get install -y ./{self.take(package)}")

    def programs(self, pattern="covey"):
        """The binaries of running processes. A replaced one ends in "(deleted)"."""
        return self.sh(f"readlink /proc/[0-9]*/exe | grep -E '{pattern}' | sort").splitlines()

    def power_off(self):
        if not self.cgroup.exists():
            return
        (self.cgroup / "cgroup.kill").write_text("1")
        eventually(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
        run("find", self.cgroup, "-depth", "-type", "d", "-delete")

    def report_failure(self, kind, _error, _trace):
        if kind and self.cgroup.exists():
            print(self.sh("journalctl -n 25 -t covey; ls -l /proc/*/exe | grep covey; timeout 20 covey ps -a", check=False), flush=True)
