"""Forks and sleep under faults, on the hosts of scripts/local-cluster in CLUSTER. It runs in the namespace of a."""

import os
import signal
import subprocess
import unittest
from pathlib import Path

import forks
from forks import PORT, covey, eventually, is_asleep, load, members, orders, read, resources, run

DIRECTORY = Path(os.environ["CLUSTER"])
SCRIPT = Path(__file__).resolve().parents[3] / "scripts/local-cluster"
STAGES = ["stack-fork.begun", "stack-fork.ready", "fork.begun", "stack-fork.paused", "fork.written", "fork.recorded"]
STAGES += ["stack-fork.copied", "start.resumed"]


def daemon_is_gone():
    return not Path(f"/proc/{(DIRECTORY / 'a.pid').read_text().strip()}/exe").exists()


def start_daemon(*variables):
    run("env", *variables, SCRIPT, "start", DIRECTORY, "a")
    eventually(lambda: read("ps"))


def restart_daemon(*variables):
    os.kill(int((DIRECTORY / "a.pid").read_text()), signal.SIGKILL)
    eventually(daemon_is_gone)
    start_daemon(*variables)


def remains():
    """What a copy has on the host."""
    root = DIRECTORY / "a"
    files = [
        path
        for pattern in ("vms/[!.]*", "vms/.templates/*", "vms/.disk-copies/*", "volumes/[!.]*")
        for path in root.glob(pattern)
    ]
    return resources(), sorted(files), run("covey", "doctor", "--leaks", "-q", code=None)


class Killed(forks.Shop):
    def test(self):
        before = remains()
        for stage in STAGES:
            restart_daemon(f"COVEY_FAULT_POINT={stage}")
            client = subprocess.Popen(["covey", "stack", "fork", "shop", "--as", "pr1"])
            eventually(daemon_is_gone)
            start_daemon()
            self.assertNotEqual(client.wait(timeout=300), 0, stage)
            eventually(lambda: remains() == before)
            self.assertGreater(orders(PORT), 0, stage)
        self.check_full_disk(before)

        port = self.fork("pr1", "--idle 10s")
        eventually(lambda: is_asleep("pr1"))
        restart_daemon()
        self.assertGreater(eventually(lambda: orders(port)), 0)
        covey("stack set pr1 --ttl 1s")
        eventually(lambda: remains() == before)

    def check_full_disk(self, before):
        """The copy of the volume does not fit."""
        volumes = DIRECTORY / "a/volumes"
        filler = volumes / ".filler"
        space = os.statvfs(volumes)
        run("fallocate", "-l", str(space.f_bavail * space.f_frsize - (8 << 20)), filler)
        try:
            self.assertIn("was not forked", covey("stack fork shop --as pr1", code=7))
        finally:
            filler.unlink()
        eventually(lambda: remains() == before)
        forks.fetch(PORT, "/order")


class Cluster(forks.Shop):
    def form(self):
        token = covey("cluster init -q --advertise 192.0.2.1")
        for number, node in enumerate("bc", start=2):
            covey(
                f"--host unix:{DIRECTORY}/{node}/covey.sock cluster join --advertise 192.0.2.{number} --token {token}"
            )
        eventually(lambda: sum(node["status"]["voter"] for node in read("cluster status")["nodes"]) == 3)

    def nodes(self, stack):
        return [vm["status"]["node"] for vm in sorted(members(stack), key=lambda vm: vm["metadata"]["name"])]

    def test(self):
        self.form()
        covey("vm migrate db --to b")
        covey("vm migrate app --to c")
        covey("vm set web --cluster-port 0.0.0.0:8001:80")
        with load():
            report = read("stack fork shop --as pr1 --idle 20s --keep cluster-ports --egress open")
        self.assertEqual([member["start"] for member in report["members"]], ["memory"] * 3)
        self.assertEqual(self.nodes("pr1"), self.nodes("shop"))
        (port,) = (int(port.split(":")[1]) for member in report["members"] for port in member["clusterPorts"])
        self.assertNotEqual(port, 8001)
        count = orders(port, "192.0.2.1")
        for number in (1, 2, 3):
            attempt = f"timeout 3 bash -c 'exec 3</dev/tcp/192.0.2.{number}/8001' || echo failed"
            self.assertEqual(covey("exec pr1-app -- sh -c", attempt), "failed")

        # Node c has no member with a port, so it only relays.
        eventually(lambda: is_asleep("pr1"))
        self.assertEqual(orders(port, "192.0.2.3"), count)

        eventually(lambda: is_asleep("pr1"))
        covey("stack rm shop --volumes")
        before = self.nodes("pr1")
        covey("node drain b")
        self.assertTrue(is_asleep("pr1"))
        self.assertNotEqual(self.nodes("pr1"), before)
        self.assertEqual(orders(port, "192.0.2.1"), count)

        eventually(lambda: is_asleep("pr1"))
        run(SCRIPT, "off", DIRECTORY, "c")
        run(SCRIPT, "start", DIRECTORY, "c")
        eventually(lambda: run("covey", "--host", f"unix:{DIRECTORY}/c/covey.sock", "ps"))
        self.assertTrue(is_asleep("pr1"))
        self.assertEqual(eventually(lambda: orders(port, "192.0.2.1")), count)
        covey("stack rm pr1 --volumes")


if __name__ == "__main__":
    unittest.main()
