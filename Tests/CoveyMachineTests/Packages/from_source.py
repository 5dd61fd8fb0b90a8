"""The README's two commands, by a user with sudo, on the minimal Debian in ROOT."""

import os
import re
import shutil
import subprocess
import time
import unittest
from pathlib import Path

from hosts import HERE, Host, Switch, eventually, run

CHECKOUT = HERE.parents[2]
SWIFTLY = "/home/dev/.local/share/swiftly"
# Like swiftly's, it works only for the user who installed it.
PROXY = '#!/bin/sh\nexec "$(getent passwd "$(id -u)" | cut -d : -f 6)/.local/share/swiftly/toolchain/bin/swift" "$@"\n'


class Workstation(Host):
    """Has the user dev, with Swift and a clone in their home directory."""

    def __init__(self, switch, root):
        super().__init__(switch, "a", root)
        # The component suites mount FUSE, put file systems on loop devices, and make one of those fail.
        self.sh("mount --bind /sys/fs/ext4 /sys/fs/ext4; mount -o remount,bind,rw /sys/fs/ext4")
        self.sh("mknod /dev/fuse c 10 229")
        self.sh("mknod /dev/loop-control c 10 237; for n in $(seq 0 63); do mknod /dev/loop$n b 7 $n; done")
        self.sh("apt-get update && apt-get install -y --no-install-recommends sudo; useradd -m -s /bin/bash dev")
        self.write("/etc/sudoers.d/dev", "dev ALL=(ALL:ALL) NOPASSWD: ALL\n")
        self.clone()
        self.install_swift()
        self.relay_downloads()
        # mmdebstrap adds it to an image of another release than the host's.
        self.relay("security.debian.org", 80, "127.0.0.3")

    def path(self, path):
        return self.root / path.lstrip("/")

    def clone(self):
        clone = self.path("/home/dev/covey")
        run("git", "clone", "--no-hardlinks", CHECKOUT, clone)
        run("rsync", "-a", "--delete", "--filter=- .git", "--filter=:- .gitignore", f"{CHECKOUT}/", clone)

    def install_swift(self):
        self.path(f"{SWIFTLY}/bin").mkdir(parents=True)
        self.write(f"{SWIFTLY}/bin/swift", PROXY)
        self.write(f"{SWIFTLY}/env.sh", f'export PATH="{SWIFTLY}/bin:$PATH"\n')
        self.sh(f"chmod +x {SWIFTLY}/bin/swift; echo '. {SWIFTLY}/env.sh' >>/home/dev/.profile; chown -R dev: /home/dev")
        # After chown, which would also change the owner of the linked originals.
        self.link_tree(Path(shutil.which("swift")).resolve().parents[1], f"{SWIFTLY}/toolchain")

    def link_tree(self, source, target):
        self.path(target).parent.mkdir(parents=True, exist_ok=True)
        script = 'cp -alT "$1" "$2" || { rm -rf "$2" && cp -aT "$1" "$2"; }'
        run("sh", "-c", script, "sh", source, self.path(target))

    def relay_downloads(self):
        """git and pip get what they get on the real host: through a tunnel, with its CAs and its mirrors."""
        self.switch.start("python3", "-B", HERE / "tunnel.py", self.path("/opt/tunnel"))
        eventually(self.path("/opt/tunnel").exists)
        self.sh("systemd-run --socket-property ListenStream=127.0.0.2:3128 /usr/lib/systemd/systemd-socket-proxyd /opt/tunnel")
        shutil.copy("/etc/ssl/certs/ca-certificates.crt", self.path("/opt/ca.crt"))
        self.write("/etc/pip.conf", "[global]\nproxy = http://127.0.0.2:3128\ncert = /opt/ca.crt\n")
        git = ["git", "config", "--file", self.path("/etc/gitconfig"), "--add"]
        run(*git, "http.https://github.com.proxy", "http://127.0.0.2:3128")
        run(*git, "http.https://github.com.sslCAInfo", "/opt/ca.crt")
        rewrites = [line.split() for line in run("git", "config", "--get-regexp", r"^url\.", check=False).splitlines()]
        for key, value in rewrites:
            run(*git, key, value)
        for mirror in {key.removeprefix("url.").rpartition(".")[0] for key, _ in rewrites}:
            if mirror.startswith("/"):
                self.link_tree(mirror, mirror)

    def cpu_seconds(self):
        """Of the host's services, and of the shells that have ended, which run outside its cgroup."""
        services = int(re.search(r"usage_usec (\d+)", (self.cgroup / "cpu.stat").read_text())[1]) / 10**6
        times = os.times()
        return round(services + times.children_user + times.children_system)

    def as_user(self, line):
        """Runs a line in a login shell, and returns its output. Prints what it cost."""
        start = time.monotonic()
        cpu_seconds = self.cpu_seconds()
        command = ["nsenter", "-t", self.pid, "-a", "env", "-i", "/usr/sbin/runuser", "-l", "dev", "-c", f"cd covey && {line}"]
        shell = self.switch.start(*command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        output = ""
        for text in shell.stdout:
            print(text, end="", flush=True)
            output += text
        status = shell.wait()
        print(f"{line}: {time.monotonic() - start:.0f} s, {self.cpu_seconds() - cpu_seconds} CPU s", flush=True)
        assert status == 0, f"{line}: exit {status}\n{output[-6000:]}"
        return output


class FromSource(unittest.TestCase):
    def test(self):
        with Switch() as switch:
            host = Workstation(switch, os.environ["ROOT"])
            first = host.as_user("./quickstart")
            self.assertIn("\nID=debian\n", first)
            self.assertRegex(first, r"\d+ %, about \d+ min left")
            self.assertIn("the programs in /usr/local/lib/covey are up to date", host.as_user("sudo ./quickstart"))

            objects = "stat -c %y /var/cache/covey-build/package/.build/release/CoveyNode.build/CoveyNode.dia"
            compiled = host.sh(objects)
            self.assertRegex(host.as_user("./test"), r"==> all passed in \d+ s\nNot run: .*\./test --end-to-end")
            self.assertEqual(host.sh(objects), compiled)
            self.assertEqual(host.sh("find /home/dev/covey ! -user dev"), "")
