"""Builds and installs what a selection of tests needs, and nothing else."""

import os
import re
import subprocess
import time
from pathlib import Path

from gate import catalog
from gate.catalog import END_SHARED_HOST, Job, matching
from gate.checkout import UsageError
from gate.slots import command

# The steps of scripts/prepare-tests, each with the tests that need it.
STEPS = {
    "packages": r"^(?!Covey(Control|Daemon|Docker|E2B|Model|OIDC|Stacks|Store)Tests)",
    "web": r"\.(Web\w+|OpenAPIConformance|\w*Availability|RealSoftware)Tests/"
    r"|\.Long(Service|StackBackup|Firecracker|FirecrackerFeature)Tests/",
    "monitoring": r"\.(Availability|Batch)Tests/",
    "sandboxes": r"\.(Long|LongFirecracker)?SandboxTests/|\.LongPackageUpgradeTests/",
    "backups": r"\.Long(Stack)?BackupTests/",
    "keepalived": r"\.LongAddressTests/",
    "wireguard": r"\.LongServiceTests/wireGuard",
    "previous": r"\.Long(Cluster|Package|Proxy)?UpgradeTests/",
    "previous_deb": r"\.LongPackageUpgradeTests/",
    "debs": r"\.Long(Install|Package|PackageUpgrade)Tests/",
}


class StageFailed(Exception):
    """Later stages must not run."""


class Preparation:
    """Runs each step at most once, and passes the variables that it sets on to the tests."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.done: set[str] = set()
        self.start = time.monotonic()

    def seconds(self) -> int:
        return round(time.monotonic() - self.start)

    def announce(self, stage: str) -> None:
        print(f"==> {stage} (after {self.seconds()} s)", flush=True)

    def step(self, name: str, *arguments: str) -> None:
        if name in self.done:
            return
        variables = self.directory / "variables"
        variables.write_text("")
        # Coverage counts the tests alone.
        environment = os.environ | {"LLVM_PROFILE_FILE": os.devnull}
        if subprocess.call(["scripts/prepare-tests", self.directory, name, *arguments], env=environment) != 0:
            raise StageFailed(name)
        for line in variables.read_text().splitlines():
            variable, _, value = line.partition("=")
            os.environ[variable] = value
        self.done.add(name)

    def install(self, tests: list[str]) -> None:
        for name, pattern in STEPS.items():
            if matching(tests, pattern):
                self.step(name)

    def build(self, jobs: list[Job], programs: list[str]) -> None:
        for build in sorted({job.build() for job in jobs}):
            self.build_tests(build, [test for job in jobs if job.build() == build for test in job.tests], programs)

    def build_tests(self, build: str, tests: list[str], programs: list[str]) -> None:
        """Builds the targets of the tests and the programs, and checks that the catalog has every test of them."""
        targets = {catalog.target_of(test) for test in tests}
        expected = {test for test in catalog.all_tests() if catalog.target_of(test) in targets}
        # With every test target, the benchmarks are compiled too.
        only = [] if len(expected) == len(catalog.all_tests()) else [",".join(sorted(targets) + programs)]
        self.step(f"build_{build}", *only)
        environment = os.environ | {"LLVM_PROFILE_FILE": os.devnull}
        listed = subprocess.check_output([*command(build), "--list-tests"], env=environment, text=True)
        # A test whose suite and name are also in another target is listed with its source location.
        built = {re.sub(r"/[^/]+:\d+:\d+$", "", test) for test in listed.splitlines()}
        if different := (built - {END_SHARED_HOST}) ^ expected:
            raise UsageError(
                f"the built tests differ from those in the sources: {' '.join(sorted(different)[:5])}",
                "declare each test in a top-level suite; scripts/gate/catalog.py reads them",
            )
