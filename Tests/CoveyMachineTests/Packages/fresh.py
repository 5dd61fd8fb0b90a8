"""The README's package route, on the minimal Debian in ROOT."""

import os
import shutil
import time
import unittest

from hosts import HERE, Host, Switch, eventually, run

CHECKOUT = HERE.parents[2]
BOOT_ID = "covey exec box cat /proc/sys/kernel/random/boot_id"


class Fresh(unittest.TestCase):
    def test(self):
        with Switch() as switch:
            host = Host(switch, "a", os.environ["ROOT"])
            package = os.environ["COVEY_PACKAGE"]
            host.take(package)
            host.take(f"{package}.sha256")
            start = time.monotonic()
            host.sh("sha256sum -c covey_*.deb.sha256")
            host.install(package)
            installed = time.monotonic()
            kernel = host.sh("covey run --rm busybox uname -r")
            print(f"installed in {installed - start:.0f} s; ran {kernel} after {time.monotonic() - installed:.0f} s more")
            self.assertRegex(kernel, r"^\S+-cloud-amd64$")
            host.sh("covey doctor")
            self.restart_units(host)
            self.upgrade(host)
            self.purge(host)
            self.uninstall_quickstart(host, package)

    def restart_units(self, host):
        """A name rule starts the egress proxy, which must outlive the units as the VM does."""
        host.sh("covey vm create --name box --egress example.test:443 busybox")
        before = host.sh(BOOT_ID)
        for command in ("restart covey", "reload covey-guard", "restart covey-guard", "restart covey-guard covey"):
            host.sh(f"systemctl {command}")
            self.assertEqual(host.sh(BOOT_ID), before, command)
            self.assertEqual(host.sh("covey run --rm busybox echo started"), "started", command)
        
    def upgrade(self, host):
        """The guard is the daemon's, as it can be after any restart of its unit."""
        host.sh("systemctl stop covey-guard; covey run --rm busybox true")
        before = host.sh(BOOT_ID)
        host.install(os.environ["COVEY_PACKAGE_NEXT"])
        self.assertEqual(host.sh(BOOT_ID), before)
        expected = ["/usr/lib/covey/covey-daemon", "/usr/lib/covey/covey-daemon", "/usr/lib/covey/covey-guard"]
        eventually(lambda: host.programs() == expected)

    def purge(self, host):
        host.sh("apt-get purge -y covey")
        self.assert_removed(host)

    def uninstall_quickstart(self, host, package):
        """The manual's commands, with VMs that `vm rm` does not reach, refuses, or has replaced."""
        shutil.copytree(CHECKOUT / "scripts", host.root / "root/source/scripts")
        shutil.copy(CHECKOUT / "quickstart", host.root / "root/source")
        # mmdebstrap adds it to an image of another release than the host's.
        host.relay("security.debian.org", 80, "127.0.0.3")
        self.assertIn("\nID=debian\n", host.sh(f"source/quickstart --package {host.take(package)}"))
        host.sh("covey kernel share; covey tenant create team; covey --tenant team vm create --name other busybox")
        host.sh("covey service create --name web --min-ready 0s busybox sleep 900")
        host.sh("covey vm create --name kept --egress example.test:443 busybox; covey vm protect kept")
        section = (CHECKOUT / "docs/HOWTO-operating.md").read_text().partition("## Uninstalling")[2]
        host.write("/root/uninstall", section.split("```sh\n")[1].split("```")[0])
        host.sh("bash uninstall")
        self.assert_removed(host)
        self.assertEqual(run("ip", "-n", host.namespace, "link", "show", "type", "bridge"), "")

    def assert_removed(self, host):
        self.assertEqual(host.programs("covey|qemu"), [])
        self.assertEqual(host.sh("nft list tables; find /etc /usr /var /run /sys/fs/cgroup -name 'covey*'"), "")
