"""Forks and sleep of a real application, on the daemon in COVEY_HOST, which has the image `software` and a kernel.

It runs in that daemon's network namespace. DOCKER is the prefix of Docker's clients, and DRIVER the VMs' driver.
"""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import shop

PORT = 8000


def run(*command, code=0):
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=1500, check=False)
    assert done.returncode == code or code is None, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return (done.stderr if done.returncode else done.stdout).strip()


def covey(line, *more, code=0):
    print(f"{time.strftime('%T')} covey {line}", flush=True)
    return run("covey", *shlex.split(line), *more, code=code)


def read(line):
    return json.loads(run("covey", *shlex.split(line), "-o", "json"))


def eventually(condition):
    """A command that fails counts as false."""
    end = time.monotonic() + 300
    while time.monotonic() < end:
        with contextlib.suppress(AssertionError, OSError):
            if result := condition():
                return result
        time.sleep(0.5)
    result = condition()
    assert result
    return result


def fetch(port, path="/check", address="127.0.0.1"):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}:{port}{path}", timeout=300) as response:
        return response.read().decode()


def orders(port, address="127.0.0.1"):
    """The count on which the application's memory and both tables agree."""
    counts = fetch(port, address=address).split()
    assert len(counts) == 3 and len(set(counts)) == 1, counts
    return int(counts[0])


def members(stack):
    def name(labels):
        return labels.get("covey.stack") or labels.get("com.docker.compose.project")

    return [vm for vm in read("ps -a")["items"] if name(vm["metadata"].get("labels", {})) == stack]


def is_asleep(stack):
    machines = members(stack)
    return machines and all(vm["spec"].get("sleeps") and vm["status"]["phase"] == "stopped" for vm in machines)


def runs(stack):
    return [vm["status"]["runGeneration"] for vm in members(stack)]


def resources():
    return [run("covey", kind, "ls", "-q") for kind in ("vm", "volume", "network", "stack")]


@contextlib.contextmanager
def load():
    """Orders at the original, of which none may fail."""
    stop = threading.Event()

    def order():
        count = 0
        while not stop.wait(0.05):
            fetch(PORT, "/order")
            count += 1
        return count

    before = orders(PORT)
    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(order) for _ in range(2)]
        try:
            yield
        finally:
            stop.set()
    count = sum(client.result() for client in clients)
    print(f"the original has served {count} orders", flush=True)
    assert count > 0 and orders(PORT) == before + count


class Shop(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(self.show_logs)
        self.create()
        eventually(lambda: fetch(PORT, "/order"))

    def show_logs(self):
        """Of the VMs that a failure has left."""
        for name in run("covey", "vm", "ls", "-q", code=None).split():
            print(f"--- {name}", flush=True)
            subprocess.run(["covey", "logs", "--tail", "15", name], stderr=subprocess.STDOUT, timeout=60, check=False)

    def create(self):
        (self.directory / "stack.yaml").write_text(
            shop.stack(f"0.0.0.0:{PORT}", driver=os.environ.get("DRIVER", "qemu"))
        )
        covey(f"apply -f {self.directory}/stack.yaml")

    def vm(self, stack, member):
        return member if stack == "shop" else f"{stack}-{member}"

    def sql(self, stack, text):
        return covey(f"exec {self.vm(stack, 'db')} -- psql -U postgres -tAc", text)

    def fork(self, name, options="", of="shop"):
        """Returns the copy's port."""
        report = read(f"stack fork {of} --as {name} {options}")
        print(time.strftime("%T"), report, flush=True)
        self.assertEqual([member["start"] for member in report["members"]], ["memory"] * 3)
        (port,) = (port for member in report["members"] for port in member["ports"])
        self.assertTrue(port.startswith("127.0.0.1:"), port)
        return int(port.split(":")[1])


class Forks:
    def test(self):
        before = resources()
        self.assertEqual(
            [member["start"] for member in read("stack fork shop --as pr1 --dry-run")["members"]], ["memory"] * 3
        )
        self.assertEqual(resources(), before)
        ports = {}
        with load():
            for name in ("pr1", "pr2", "pr3"):
                committed = orders(PORT)
                ports[name] = self.fork(name, "--egress open" if name == "pr3" else "")
                self.assertGreaterEqual(orders(ports[name]), committed)
            counts = {name: orders(port) for name, port in ports.items()}
            self.sql("pr1", "drop table orders")
            self.assertRaises(OSError, fetch, ports["pr1"])
            fetch(ports["pr2"], "/order")
            self.assertEqual([orders(ports["pr2"]), orders(ports["pr3"])], [counts["pr2"] + 1, counts["pr3"]])
        self.check_addresses(ports["pr3"])
        self.check_clients(ports["pr3"])
        covey("stack rm pr1 --volumes")
        covey("stack rm pr3 --volumes")
        self.check_sleep(ports["pr2"])
        covey("stack rm pr2 --volumes")
        self.assertEqual(resources(), before)
        self.assertGreater(orders(PORT), counts["pr3"])
        covey("stack rm shop --volumes")
        self.assertEqual(covey("doctor --leaks -q"), "")

    def check_addresses(self, port):
        """The original's address leads to the copy's own database, and no address of the host to the original."""
        self.sql("pr3", "create table mark as select 'pr3' as name")
        original = read(f"vm inspect {self.vm('shop', 'db')}")["status"]["addresses"][0]
        app = self.vm("pr3", "app")
        self.assertEqual(covey(f"exec {app} -- psql -h {original} -U postgres -tAc 'select name from mark'"), "pr3")
        for link in json.loads(run("ip", "-4", "-j", "address", "show", "scope", "global")):
            for address in (entry["local"] for entry in link["addr_info"] if entry):
                attempt = f"timeout 5 bash -c 'exec 3</dev/tcp/{address}/{PORT}' || echo failed"
                self.assertEqual(covey(f"exec {app} -- sh -c", attempt), "failed")
        covey(f"network set {read(f'vm inspect {app}')['spec']['networks'][0]['network']} --shared", code=2)

    def check_clients(self, port):
        """A copy can be forked, and its connections continue once more."""
        self.assertEqual(orders(self.fork("pr4", of="pr3")), orders(port))
        covey("stack rm pr4 --volumes")

    def check_sleep(self, port):
        count = orders(port)
        pids = [vm["status"]["pid"] for vm in members("pr2")]
        covey("stack set pr2 --idle 20s")
        eventually(lambda: is_asleep("pr2"))
        self.assertEqual([pid for pid in pids if Path(f"/proc/{pid}/exe").exists()], [])
        before = runs("pr2")
        address = read(f"vm inspect {self.vm('pr2', 'web')}")["status"]["addresses"][0]
        with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.sendto(b"x", (address, 80))
        covey("vm stats")
        follower = subprocess.Popen(["covey", "logs", "-f", self.vm("pr2", "db")], stderr=subprocess.DEVNULL)
        self.addCleanup(follower.wait)
        self.addCleanup(follower.kill)
        time.sleep(3)
        self.assertTrue(is_asleep("pr2"))

        with ThreadPoolExecutor(50) as pool:
            replies = list(pool.map(lambda _: fetch(port, "/order"), range(50)))
        self.assertEqual(sorted(map(int, replies)), list(range(count + 1, count + 51)))
        self.assertEqual(runs("pr2"), [generation + 1 for generation in before])

        database = self.vm("pr2", "db")
        for wake in (
            lambda: self.assertEqual(orders(80, address), count + 50),
            lambda: self.assertEqual(self.sql("pr2", "select n from total"), str(count + 50)),
            lambda: covey(f"cp {database}:/etc/passwd {self.directory}/passwd"),
        ):
            eventually(lambda: is_asleep("pr2"))
            wake()
            eventually(lambda: all(vm["status"]["phase"] == "running" for vm in members("pr2")))

        eventually(lambda: is_asleep("pr2"))
        self.assertIsNone(follower.poll())
        covey(f"stop {self.vm('pr2', 'web')}")
        self.assertNotIn("suspended", read(f"vm inspect {self.vm('pr2', 'web')}")["status"])
        self.assertRaises(OSError, fetch, port)


class Stack(Forks, Shop):
    pass


class Compose(Forks, Shop):
    def compose(self, line, code=0):
        print(f"{time.strftime('%T')} docker compose {line}", flush=True)
        docker = [f"{os.environ['DOCKER']}/bin/docker", "--config", self.directory / "docker"]
        address = os.environ["COVEY_HOST"].replace("unix:", "unix://").replace("covey.sock", "covey-docker.sock")
        return run(
            *docker, "-H", address, "compose", "-f", self.directory / "compose.yaml", *shlex.split(line), code=code
        )

    def create(self):
        (self.directory / "docker").mkdir()
        (self.directory / "docker/cli-plugins").symlink_to(f"{os.environ['DOCKER']}/libexec/docker/cli-plugins")
        (self.directory / "compose.yaml").write_text(shop.compose(f"0.0.0.0:{PORT}"))
        self.compose("up -d")

    def vm(self, stack, member):
        return f"{stack}-{member}-1"

    def check_clients(self, port):
        """Compose manages the copy, and cannot give it what the original has."""
        containers = self.compose("-p pr3 ps -q")
        self.assertEqual(len(containers.split()), 3)
        self.compose("-p pr3 up -d --wait")
        self.assertEqual(self.compose("-p pr3 ps -q"), containers)
        self.assertEqual(self.compose("-p pr3 port web 80"), f"127.0.0.1:{port}")
        count = orders(port)
        self.compose("-p pr3 up -d --force-recreate --no-deps --wait db")
        self.compose("-p pr3 restart --no-deps app")
        self.assertEqual(eventually(lambda: orders(port)), count)
        self.assertIn(
            "a copy of shop", self.compose("-p pr3 run --rm --no-deps -v shop_data:/data:ro app true", code=1)
        )

    def check_sleep(self, port):
        covey("stack set pr2 --idle 20s")
        eventually(lambda: is_asleep("pr2"))
        self.assertEqual(self.compose("-p pr2 ps --format {{.State}}").split(), ["running"] * 3)
        self.assertEqual(len(self.compose("-p pr2 stats --no-stream --format {{.Name}}").split()), 3)
        self.assertTrue(is_asleep("pr2"))
        self.assertEqual(self.compose("-p pr2 exec app echo awake"), "awake")
        super().check_sleep(port)
        self.compose("-p pr2 stop")
        self.assertEqual(self.compose("-p pr2 ps -a --format {{.State}}").split(), ["exited"] * 3)


if __name__ == "__main__":
    unittest.main()
