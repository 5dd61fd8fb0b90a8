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
    """Members of one cluster on loopback, with their data on a disk; ended and removed at the end."""

    def __init__(self, count):
        self.folder = tempfile.mkdtemp(prefix="covey-bench-etcd-", dir="/var/tmp")
        ports = free_ports(2 * count)
        self.clients, self.peers = ports[:count], ports[count:]
        self.running = [None] * count

    @property
    def address(self):
        return "etcd://" + ",".join(f"127.0.0.1:{port}" for port in self.clients) + "/bench"

    def start(self, index):
        cluster = ",".join(f"m{i}=http://127.0.0.1:{port}" for i, port in enumerate(self.peers))
        client, peer = (f"http://127.0.0.1:{ports[index]}" for ports in (self.clients, self.peers))
        with open(f"{self.folder}/m{index}.log", "ab") as log:
            self.running[index] = subprocess.Popen(
                ["etcd", "--name", f"m{index}", "--data-dir", f"{self.folder}/m{index}", "--logger", "zap", "--log-level",
                 "error", "--pre-vote", "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", cluster,
                 "--initial-cluster-token", self.folder], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def control(self, *words):
        endpoints = ",".join(f"127.0.0.1:{port}" for port in self.clients)
        return subprocess.run(["etcdctl", "--endpoints", endpoints, *words], capture_output=True, text=True,
                              env={**os.environ, "ETCDCTL_API": "3"}, timeout=30)

    def await_health(self):
        end = time.monotonic() + 60
        while self.control("endpoint", "health").returncode != 0:
            if time.monotonic() > end:
                raise SystemExit(f"error: etcd is not healthy: see {self.folder}")
            time.sleep(0.2)

    def __enter__(self):
        for index in range(len(self.clients)):
            self.start(index)
        self.await_health()
        return self

    def __exit__(self, *_):
        for process in self.running:
            process.kill()
            process.wait()
        subprocess.run(["rm", "-rf", self.folder], check=False)


def bench(programs, *arguments):
    done = subprocess.run([f"{programs}/covey-bench", *arguments], capture_output=True, text=True, timeout=1200)
    if done.returncode != 0:
        raise SystemExit(f"error: covey-bench {' '.join(arguments)}: {done.stderr.strip()[-500:]}")
    return json.loads(done.stdout)


def milliseconds(values):
    return [value * 1000 for value in values]
