"""The README's package route, on the minimal Debian in ROOT."""

import os
import time
import unittest

from hosts import Host, Switch, eventually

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
        self.assertEqual(host.programs("covey|qemu"), [])
        self.assertEqual(host.sh("nft list tables; find /etc /usr /var /run /sys/fs/cgroup -name 'covey*'"), "")
