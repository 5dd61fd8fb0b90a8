"""A small checkout in a temporary directory."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from gate import catalog
from gate.changes import Impact, Target
from gate.checkout import git

SCRIPTS = Path(__file__).resolve().parents[2] / "scripts"
TARGETS = {
    "Model": Target("Sources/Model", []),
    "Node": Target("Sources/Node", ["Model"]),
    "Docker": Target("Sources/Docker", ["Model"]),
    "covey": Target("Sources/covey", ["Node", "Docker"]),
    "CoveyModelTests": Target("Tests/CoveyModelTests", ["Model"]),
    "CoveyNodeTests": Target("Tests/CoveyNodeTests", ["Node"]),
    "CoveyMachineTests": Target("Tests/CoveyMachineTests", ["covey"]),
}
ROWS = {
    "@docker": ["DockerTests", "LongDockerTests"],
    "Sources/Docker/": ["@docker"],
    "Sources/Node/": ["RunTests"],
    "Sources/Node/Forks/": ["ForkTests"],
    "docs/": [],
    "Tests/soak-passes.txt": [],
}


def suite(name, body=""):
    return f'struct {name} {{\n    @Test("claim")\n    func works() {{ {body} }}\n}}\n'


class Checkout(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        self.addCleanup(os.chdir, os.getcwd())
        self.addCleanup(catalog.files.cache_clear)
        os.chdir(directory)
        catalog.files.cache_clear()
        subprocess.run(["git", "init", "-q"], check=True)
        self.write("Tests/CoveyModelTests/Size.swift", suite("SizeTests"))
        self.write("Tests/CoveyNodeTests/Agent.swift", suite("AgentTests"))
        self.write("Tests/CoveyMachineTests/Run.swift", suite("RunTests"))
        self.write("Tests/CoveyMachineTests/Fork.swift", suite("ForkTests", "RunTests.start()"))
        self.write("Tests/CoveyMachineTests/Docker.swift", suite("DockerTests") + suite("LongDockerTests"))
        for table in ("soak-only", "soak-passes", "costs"):
            self.write(f"Tests/{table}.txt", "# A comment.\n")
        self.first = self.commit()
        self.tests = catalog.all_tests()
        self.impact = Impact(TARGETS, ROWS, catalog.files())

    def write(self, path, text="changed\n"):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(text)

    def commit(self):
        git("add", "--all")
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        git(*identity, "commit", "-q", "--no-verify", "--allow-empty", "-m", "change")
        return git("rev-parse", "HEAD")
