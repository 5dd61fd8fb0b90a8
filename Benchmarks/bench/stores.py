"""An etcd on loopback, and calls of covey-bench."""
import json
import os
import socket
import subprocess
import tempfile
import time


def free_ports(count):
    """Ports of 127.0.0.1 that are free now."""
    probes = [socket.socket() for _ in range(count)]
    for probe in probes:
        probe.bind(("127.0.0.1", 0))
    ports = [probe.getsockname()[1] for probe in probes]
    for probe in probes:
        probe.close()
    return ports


class Etcd:
    """One member on loopback, with its data on a disk; ended and removed at the end."""

    def __init__(self):
        self.folder = tempfile.mkdtemp(prefix="covey-bench-etcd-", dir="/var/tmp")
        self.client, self.peer = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.address = f"etcd://{self.client}/bench"
        self.process = None

    def start(self):
        client = f"http://{self.client}"
        peer = f"http://{self.peer}"
        with open(f"{self.folder}/log", "ab") as log:
            self.process = subprocess.Popen(
                ["etcd", "--name", "bench", "--data-dir", f"{self.folder}/data", "--logger", "zap", "--log-level",
                 "error", "--pre-vote", "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"bench={peer}",
                 "--initial-cluster-token", self.folder], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def control(self, *words):
        return subprocess.run(["etcdctl", "--endpoints", self.client, *words], capture_output=True, text=True,
                              env={**os.environ, "ETCDCTL_API": "3"}, timeout=30)

    def await_health(self):
        end = time.monotonic() + 60
        while self.control("endpoint", "health").returncode != 0:
            if time.monotonic() > end:
                raise SystemExit(f"error: etcd is not healthy: see {self.folder}")
            time.sleep(0.2)

    def __enter__(self):
        self.start()
        self.await_health()
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        subprocess.run(["rm", "-rf", self.folder], check=False)


def bench(programs, *arguments):
    done = subprocess.run([f"{programs}/covey-bench", *arguments], capture_output=True, text=True, timeout=1200)
    if done.returncode != 0:
        raise SystemExit(f"error: covey-bench {' '.join(arguments)}: {done.stderr.strip()[-500:]}")
    return json.loads(done.stdout)


def milliseconds(values):
    return [value * 1000 for value in values]
