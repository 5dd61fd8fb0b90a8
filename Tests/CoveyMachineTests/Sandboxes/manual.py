"""The tutorial for sandboxes, against the sites of Internet/sites.py."""

import os
import subprocess
import sys
from pathlib import Path

from support import Case, covey

TESTS = Path(__file__).resolve().parents[1]


class Manual(Case):
    def test_tutorial(self):
        page = TESTS.parents[1] / "docs/TUTORIAL-sandbox.md"
        host = f"host=env PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
        subprocess.check_call([TESTS / "Manual/follow.py", page, "# An agent's sandbox with a secret", host])
        self.assertEqual(covey("ps", "-aq") + covey("secret", "ls", "-q"), "")
