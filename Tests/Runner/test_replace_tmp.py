"""The /tmp that the tests get where the real one is in memory. These tests need root."""

import os
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from support import SCRIPTS


class ReplaceTmpTests(unittest.TestCase):
    def setUp(self):
        self.replacement = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.checkout = self.entry()

    def entry(self):
        """A directory in the real /tmp, with one file."""
        directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a name ", dir="/tmp")))
        (directory / "file").write_text("kept")
        return directory

    def shell(self, script, *arguments, **variables):
        command = [SCRIPTS / "replace-tmp", self.replacement, "sh", "-ec", script, "sh", *arguments]
        environment = {"PATH": "/usr/sbin:/usr/bin"} | variables
        return subprocess.check_output(command, cwd=self.checkout, env=environment, text=True, timeout=300)

    def test_new_files_go_to_the_replacement_and_those_of_the_checkout_stay_in_it(self):
        self.shell('touch /tmp/disk "$TMPDIR/socket" "$1/built"', self.checkout, TMPDIR="/tmp/user/1000")
        files = [str(path.relative_to(self.replacement)) for path in self.replacement.rglob("*") if path.is_file()]
        self.assertCountEqual(files, ["disk", "user/1000/socket"])
        self.assertTrue((self.checkout / "built").exists())

    def test_only_what_the_path_and_the_variables_lead_to_is_visible(self):
        toolchain = self.entry()
        programs = self.entry()
        self.entry()
        (self.checkout / "link").symlink_to(programs)
        package = self.enterContext(tempfile.NamedTemporaryFile(dir="/tmp")).name
        variables = {"PATH": f"{toolchain}:/usr/bin", "COVEY_BUILD": "link", "COVEY_PACKAGE": package, "COVEY_SEED": "1"}
        expected = [package, *(f"{directory}/file" for directory in (self.checkout, toolchain, programs))]
        self.assertCountEqual(self.shell("find /tmp -type f", **variables).splitlines(), expected)

    def test_old_files_expire_but_never_those_of_the_checkout(self):
        for name, days in (("old", 3), ("recent", 1), (self.checkout.name, 3)):
            (self.replacement / name).mkdir()
            os.utime(self.replacement / name, (0, time.time() - days * 86400))
        os.utime(self.checkout, (0, 0))
        self.assertCountEqual(self.shell("ls /tmp").splitlines(), ["recent", self.checkout.name])
        self.shell('rm -rf "$1"/* 2>/dev/null || true', self.replacement)
        self.assertEqual((self.checkout / "file").read_text(), "kept")
