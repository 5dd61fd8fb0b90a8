"""The warning that ./quickstart and the package's postinst share."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from support import SCRIPTS


class FirewallWarningTests(unittest.TestCase):
    def warning(self, report):
        with tempfile.TemporaryDirectory() as directory:
            covey = Path(directory) / "covey"
            covey.write_text(f"#!/bin/sh\necho '{report}'\nexit 1\n")
            covey.chmod(0o755)
            script = SCRIPTS.parent / "packaging/firewall-warning"
            return subprocess.run(["sh", script, covey], capture_output=True, text=True, check=True).stderr

    def test_only_a_blocking_firewall_is_reported(self):
        self.assertIn("covey doctor --fix", self.warning('{"kind": "allowVMTraffic"}'))
        self.assertIn("may block VMs", self.warning('{"remedy": "firewall-cmd --reload"}'))
        self.assertEqual(self.warning('{"kind": "setMode"}'), "")
