"""The hosts of scripts/local-cluster in the directory CLUSTER, with the binary COVEY and the package KERNEL."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]
DIRECTORY = Path(os.environ["CLUSTER"])
NUMBERS = {"a": 1, "b": 2, "c": 3}


def run(command, code=0):
    done = subprocess.run(command, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == code or code is None, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done


def covey_command(line, on="a"):
    return [os.environ["COVEY"], "--host", f"unix:{DIRECTORY}/{on}/covey.sock", *shlex.split(line)]


def covey(line, on="a", code=0):
    print(f"{time.strftime('%T')} {on}$ covey {line}", flush=True)
    done = run(covey_command(line, on), code)
    print(done.stderr + done.stdout, end="", flush=True)
    return done


def read(line, on="a"):
    return json.loads(run(covey_command(f"{line} -o json", on)).stdout)


def script(verb, *words):
    return [CHECKOUT / "scripts/local-cluster", verb, DIRECTORY, *words]


def shell(node, text):
    return run(script("in", node, "bash", "-ec", text)).stdout


def eventually(condition):
    """A command that fails, as during an election, counts as false."""
    end = time.monotonic() + 300
    while time.monotonic() < end:
        with contextlib.suppress(AssertionError):
            if condition():
                return
        time.sleep(1)
    assert condition()


def await_nodes(on="a"):
    def is_ready(status):
        return status["voter"] and any(c["type"] == "Ready" and c["state"] == "true" for c in status["conditions"])

    eventually(lambda: sum(is_ready(node["status"]) for node in read("cluster status", on)["nodes"]) == 3)


def form(network="192.0.2"):
    token = run(covey_command(f"cluster init -q --advertise {network}.1")).stdout.strip()
    for node in "bc":
        run(covey_command(f"cluster join --advertise {network}.{NUMBERS[node]} --token {token}", node))
    await_nodes()
    covey(f"kernel import {os.environ['KERNEL']} --name old")


def add_image(name, command="exec nginx"):
    """An image whose nginx serves the image's name."""
    archive = DIRECTORY / f"{name}.tar"
    builder = CHECKOUT / "Tests/CoveyMachineTests/Firecracker/nginx-image.sh"
    nginx = CHECKOUT / ".build/nginx/usr/sbin/nginx"
    run([builder, nginx, archive, "sh", "-c", f"echo {name} >/site/index.html; {command}"])
    covey(f"image import -q {archive} {name}")


def node_names(on="a"):
    return {node["metadata"]["id"]: node["metadata"]["name"] for node in read("node ls", on)["items"]}


def kill_leader():
    """Kills the daemon that runs the controllers, and starts it again once another has taken over."""

    def leader():
        own = DIRECTORY / "a/state/cluster"
        etcdctl = (
            f"etcdctl --endpoints https://192.0.2.1:7445,https://192.0.2.2:7445 --cacert {own}/ca.pem "
            f"--cert {own}/node.pem --key {own}/node.key get"
        )
        key = shell("a", f"{etcdctl} --prefix '' --keys-only | grep election/controllers").strip()
        return names.get(shell("a", f"{etcdctl} {key} --print-value-only").partition(" ")[0])

    names = node_names()
    victim = leader()
    print(f"killing the daemon of {victim}", flush=True)
    os.kill(int((DIRECTORY / f"{victim}.pid").read_text()), signal.SIGKILL)
    eventually(lambda: leader() not in (None, victim))
    run(script("start", victim))
    await_nodes(victim)


@contextlib.contextmanager
def traffic(nodes="abc"):
    """Requests from outside the cluster, of which none may fail. Yields a set that then has the bodies."""
    addresses = [f"192.0.2.{NUMBERS[node]}" for node in nodes]
    command = script("in", "switch", sys.executable, "-I", CHECKOUT / "Benchmarks/bench/traffic.py", "60", *addresses)
    bodies = set()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        try:
            client.stdout.readline()
            yield bodies
        finally:
            result = json.loads(client.communicate(timeout=200)[0])
    print(f"responses: {result['bodies']}, failures: {len(result['failures'])}", flush=True)
    assert result["bodies"] and not result["failures"], result["failures"][:10]
    bodies.update(result["bodies"])
