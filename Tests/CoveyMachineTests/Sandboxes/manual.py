"""The tutorial and the how-to for sandboxes, against the sites of Internet/sites.py."""

import os
import subprocess
import sys
from pathlib import Path

from support import Case, covey

TESTS = Path(__file__).resolve().parents[1]


class Manual(Case):
    def test_tutorial(self):
        self.follow("TUTORIAL-sandbox.md", "# An agent's sandbox with a secret")

    def test_how_to(self):
        self.follow("HOWTO-sandboxes.md", "## Example")

    def follow(self, name, heading):
        page = TESTS.parents[1] / "docs" / name
        host = f"host=env PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
        subprocess.check_call([TESTS / "Manual/follow.py", page, heading, host])
        self.assertEqual(covey("ps", "-aq") + covey("secret", "ls", "-q"), "")
