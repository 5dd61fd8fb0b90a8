"""The search for Swift and the checks before a build. They need root."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from support import SCRIPTS

USER = 65534
SWIFT = """case $1 in
-print-target-info) echo '    "runtimeResourcePath": "%s/lib/swift"' ;;
--version) echo 'Swift version %s (swift-RELEASE)' ;;
esac"""
# Like swiftly's, it finds the toolchain in the home directory of the user who runs it.
PROXY = f"""[ "$(id -u)" = {USER} ] || {{ echo 'no toolchain is installed' >&2; exit 1; }}
exec "$HOME/.local/share/swiftly/toolchains/current/usr/bin/swift" "$@"
"""


class Sandbox(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))
        self.directory.chmod(0o755)

    def script(self, path, text):
        path = self.directory / path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    def run_command(self, *command, **options):
        return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, **options)


class SearchTests(Sandbox):
    def setUp(self):
        super().setUp()
        # The checkout may be in a directory that the user cannot read.
        shutil.copytree(SCRIPTS, self.directory / "scripts")
        self.home = self.directory / "home"
        self.home.mkdir()
        self.script("tools/getent", f"echo 'user:x:{USER}:{USER}::{self.home}:/bin/bash'")
        self.path = f"{self.directory}/tools:/usr/bin:/bin"
        if shutil.which("swift", path=self.path):
            tools = "bash sh env id cut sed head timeout setpriv dpkg dirname basename realpath"
            for tool in tools.split():
                (self.directory / "tools" / tool).symlink_to(shutil.which(tool))
            self.path = f"{self.directory}/tools"

    def toolchain(self, prefix, version="6.3.1"):
        return self.script(f"{prefix}/bin/swift", SWIFT % (self.directory / prefix, version))

    def swiftly(self):
        proxy = self.script("home/.local/share/swiftly/bin/swift", PROXY)
        self.script("home/.local/share/swiftly/env.sh", f'export PATH="{proxy.parent}:$PATH"')
        return proxy, self.toolchain("home/.local/share/swiftly/toolchains/current/usr")

    def shell(self, script, first=None, user=None, **variables):
        path = f"{first.parent}:{self.path}" if first else self.path
        prologue = "set -euo pipefail; . scripts/lib.sh; system_toolchains=($PWD/system/bin)"
        environment = {"PATH": path, "HOME": "/root"} | variables
        return self.run_command("bash", "-c", f"{prologue}; {script}", cwd=self.directory, env=environment, user=user)

    def find(self, first=None, **variables):
        return self.shell("need_swift 6.3; command -v swift", first, **variables)

    def assert_found(self, swift, result):
        self.assertEqual((result.stdout, result.stderr), (f"{swift}\n", ""))

    def test_root_gets_the_toolchain_behind_the_proxy_of_the_user_who_called_sudo(self):
        proxy, swift = self.swiftly()
        self.assert_found(swift, self.find(proxy, SUDO_UID=str(USER)))

    def test_swiftly_is_found_after_sudo_has_reset_the_path(self):
        _, swift = self.swiftly()
        self.toolchain("system", "5.9")
        self.assert_found(swift, self.find(SUDO_UID=str(USER)))

    def test_a_toolchain_on_the_path_of_the_users_profile_is_found(self):
        swift = self.toolchain("home/swift/usr")
        self.script("home/.profile", f"echo welcome; PATH={swift.parent}:$PATH")
        self.assert_found(swift, self.find(SUDO_UID=str(USER)))

    def test_a_system_toolchain_is_the_last_choice(self):
        self.assertIn("error: Swift is not installed", self.find().stderr)
        self.assert_found(self.toolchain("system"), self.find())

    def test_a_swift_that_does_not_start_shows_its_own_error(self):
        broken = self.script("broken/swift", "echo 'libncurses.so.6: cannot open shared object file' >&2; exit 127")
        result = self.find(broken)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stderr, "^error: Swift does not start: libncurses.so.6: cannot open.*\nhint: ")

    def test_an_older_swift_is_refused_and_a_newer_one_gets_a_warning(self):
        for version, status, text in (("6.2.4", 1, "is too old"), ("6.4", 0, "this is 6.4"), ("6.10.1", 0, "is 6.10")):
            result = self.find(self.toolchain(version, version))
            self.assertEqual(result.returncode, status, version)
            self.assertIn(text, result.stderr)

    def test_libarchive_is_installed_although_no_program_links_it(self):
        script = 'need_supported_host <(echo ID=debian VERSION_ID=%s); echo "${run_packages[@]}"'
        for version, package in (("12", "libarchive13"), ("13", "libarchive13t64")):
            self.assertIn(package, self.shell(script % version, PATH=os.environ["PATH"]).stdout.split())

    def test_sudo_gets_the_names_of_variables_and_a_path_with_sbin(self):
        sudo = self.script("sudo/sudo", 'printf "%s\\n" "$@"')
        variables = {"COVEY_ROOT": "/r", "SWIFTLY_TOOLCHAINS_DIR": "/t", "https_proxy": "http://me:secret@proxy"}
        arguments = self.shell("need_root 'a b'", sudo, USER, **variables).stdout.splitlines()
        self.assertIn("--preserve-env=COVEY_ROOT,SWIFTLY_TOOLCHAINS_DIR,https_proxy", arguments)
        self.assertNotIn("secret", "".join(arguments))
        self.assertIn(":/usr/sbin:", arguments[-3])
        self.assertEqual(arguments[-1], "a b")
        self.assertEqual(self.shell("need_root", sudo, USER).stdout.splitlines()[:2], ["--set-home", "env"])


class FirstMinuteTests(Sandbox):
    """With the real toolchain. Every run of ./test shows that the check can pass."""

    def check(self, *mount):
        cache = self.directory / "cache"
        cache.mkdir()
        script = 'mount "$@" && exec "$0"'
        environment = os.environ | {"COVEY_CACHE": str(cache)}
        result = self.run_command(
            "unshare", "--mount", "sh", "-c", script, SCRIPTS / "check-toolchain", *mount, env=environment
        )
        self.assertEqual(result.returncode, 1, result)
        self.assertFalse((cache / "probe/passed").exists())
        return result.stderr

    def test_a_failed_link_shows_the_linkers_words_and_a_remedy(self):
        linker = Path(shutil.which("swift")).resolve().parent / "ld.lld"
        refusing = self.script("lld", 'case $* in *--icf=safe*) echo "ld: unrecognized option" >&2; exit 1 ;; esac')
        error = self.check("--bind", refusing, linker)
        self.assertRegex(error, "(?s)ld: unrecognized option.*error: Swift cannot build a small program.*\nhint: ")

    def test_a_small_disk_is_refused(self):
        error = self.check("-t", "tmpfs", "-o", "size=100m", "tmpfs", self.directory / "cache")
        self.assertRegex(error, r"error: the build needs \d+ MiB in \S+/cache, and 100 MiB are free\nhint: .*COVEY_CACHE")

    def test_a_small_disk_is_refused_before_a_package_is_read(self):
        root = self.directory / "root"
        root.mkdir()
        script = 'mount -t tmpfs -o size=100m tmpfs "$1" && COVEY_ROOT=$1 exec "$0" --package missing.deb'
        result = self.run_command("unshare", "--mount", "sh", "-c", script, SCRIPTS.parent / "quickstart", root)
        self.assertEqual(result.returncode, 1, result)
        self.assertRegex(result.stderr, r"error: a first run needs \d+ MiB .* 100 MiB are free\nhint: .*COVEY_ROOT")

    def test_too_little_memory_is_refused(self):
        memory = self.directory / "meminfo"
        memory.write_text("MemTotal: 524288 kB\nSwapTotal: 262144 kB\n")
        error = self.check("--bind", memory, "/proc/meminfo")
        self.assertRegex(error, r"error: the build needs \d+ MiB of memory, and 768 MiB are available\nhint: ")
