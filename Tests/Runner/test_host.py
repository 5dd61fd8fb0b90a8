"""No test depends on the host's network settings, or on a Covey that is installed there. These tests need root."""

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from support import SCRIPTS

CHECKOUT = SCRIPTS.parent
CREATES_NAMESPACE = r'unshare.*--net\b|netns(", "| )add\b|NetworkNamespace\.make\(|unshare\(Self\.newNetwork'
# These create their namespaces in a VM, whose kernel is the test's own.
IN_A_VM = ("Tests/CoveyMachineTests/Firecracker/", "Tests/CoveyMachineTests/Hosts/LongPackageTests.swift")


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, **options)


def in_new_namespace(script):
    return run("unshare", "--net", SCRIPTS / "reset-network", "sh", "-ec", script, SCRIPTS / "reset-network")


class NetworkSettings(unittest.TestCase):
    def test_inherited_settings_are_reset(self):
        change = """
            cd /proc/sys/net/ipv4
            echo 1 >ip_forward; echo 2 >conf/all/rp_filter; echo 1 >conf/default/rp_filter; echo 1 >conf/lo/route_localnet
            """
        show = "cat ip_forward conf/all/rp_filter conf/default/rp_filter conf/lo/route_localnet conf/all/accept_redirects"
        self.assertEqual(in_new_namespace(change + show).stdout.split(), ["1", "2", "1", "1", "0"])
        self.assertEqual(in_new_namespace(f'{change} "$0" {show}').stdout.split(), ["0", "0", "0", "0", "1"])

    def test_a_namespace_in_use_is_left_alone(self):
        done = in_new_namespace('cd /proc/sys/net/ipv4; ip link set lo up; echo 1 >ip_forward; "$0" || cat ip_forward')
        self.assertEqual(done.stdout, "1\n")
        self.assertIn("is in use", done.stderr)

    def test_every_new_namespace_is_reset(self):
        places = ["Tests", "scripts", "Sources/Testing", "Benchmarks/bench"]
        found = run("git", "grep", "--untracked", "-nP", CREATES_NAMESPACE, "--", *places, cwd=CHECKOUT).stdout
        sites = [line.split(":")[:2] for line in found.splitlines() if not line.startswith(IN_A_VM)]
        self.assertGreater(len(sites), 5)
        for path, number in sites:
            if path not in ("scripts/reset-network", "Tests/Runner/test_host.py"):
                lines = (CHECKOUT / path).read_text().splitlines()[int(number) - 1 :][:3]
                self.assertTrue(re.search("reset-network|resetSettings", "".join(lines)), f"{path}:{number}")


class Installation(unittest.TestCase):
    def test_its_socket_contexts_and_variables_are_hidden(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (home / "covey").mkdir()
        (home / "covey/contexts.json").touch()
        inside = 'find /run/covey "$XDG_CONFIG_HOME/covey" -mindepth 1; touch /run/covey/new; echo "${COVEY_HOST-unset}"'
        script = 'mount -t tmpfs run /run; mkdir /run/covey; touch /run/covey/covey.sock; "$0" sh -ec "$1"; ls /run/covey'
        environment = os.environ | {"XDG_CONFIG_HOME": str(home), "COVEY_HOST": "unix:/run/covey/covey.sock"}
        done = run("unshare", "--mount", "sh", "-ec", script, SCRIPTS / "hide-installation", inside, env=environment)
        self.assertEqual(done.stdout.split(), ["unset", "covey.sock"], done.stderr)
