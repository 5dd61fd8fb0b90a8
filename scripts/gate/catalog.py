"""The tests, read from their sources so that they can be selected before anything is built.

A test's id is `Target.Suite/function(label:)`. Every run compares these ids with those of the built tests.
"""

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from gate.checkout import read_table

END_TO_END = "CoveyMachineTests"
END_SHARED_HOST = f"{END_TO_END}.SharedHostTests/end()"
SOAK_ONLY = Path("Tests/soak-only.txt")

# The patterns match test ids.
REAL_VMM = r"\.RealVMMTests/"
LONG = r"MachineTests\.(Long|OwnCluster|TwoDaemonsTests/life)|\.Etcd(ConditionTests/|CertificateTests/ended\()"
# The end-to-end tests of the first tier: the README's tour, and the data of earlier releases.
FIRST_TIER = r"MachineTests\.(ManualTests/tour\(|Released(Data|Cluster)Tests/)"
# --quick leaves out what needs VMs, etcd, apt or mounts.
NOT_QUICK = (
    r"^Covey(Machine|EtcdStore|History)Tests|\.(ImageStore|KernelStore|DebianArchive)Tests/"
    r"|\.QEMU(Conformance|DriverBoot|DriverFailure|Migration|Network|State)Tests/"
)
# These keep two cores busy by themselves.
ALONE = r"\.(BusyHost|LongFork|LongFreshHost)Tests/|\.ExecTests/eight\(|APITests/overloaded"
# This one counts the descriptors of its process.
ALONE += r"|\.WholeTests/manyInterfaces\("
# The gate gives these a few seconds to make progress. In the soak they have minutes, and mostly wait.
ALONE_IN_GATE = r"\.(EtcdSoak|EtcdPartition)Tests/"
# These targets take too long to be one process.
BY_SUITE = (END_TO_END, "CoveyEtcdStoreTests")

DECLARATION = re.compile(
    r"^(?:@\w+(?:\(.*\))? |\w+ )*(?:struct|class|enum|actor|extension) (?P<suite>\w+)"
    r"|^ *@Test\b(?s:.*?)\bfunc (?P<function>\w+|`[^`]+`)\((?P<parameters>(?:[^()]|\([^()]*\))*)\)",
    re.MULTILINE,
)


@dataclass
class Job:
    """The tests of one process."""

    name: str
    environment: dict[str, str]
    tests: list[str] = field(default_factory=list)
    # Empty outside the soak.
    shard: str = ""

    def is_alone(self) -> bool:
        return self.matches(ALONE) or (not self.shard and self.matches(ALONE_IN_GATE))

    def matches(self, pattern: str) -> bool:
        return bool(matching(self.tests, pattern))

    def build(self) -> str:
        """The build that has its tests. Unless VMs run on the optimised build, the tests are not optimised either."""
        return "release" if self.environment.get("COVEY_BUILD", os.environ["COVEY_BUILD"]) == "release" else "test"


def matching(tests: Iterable[str], pattern: str) -> list[str]:
    return [test for test in tests if re.search(pattern, test)]


def target_of(test: str) -> str:
    return test.partition(".")[0]


def suite_of(test: str) -> str:
    return test.partition(".")[2].partition("/")[0]


def declared_in(source: str, target: str) -> list[str]:
    """The ids of the tests in a Swift file. Suites are top-level types."""
    tests: list[str] = []
    suite = ""
    for match in DECLARATION.finditer(source):
        if match["suite"]:
            suite = match["suite"]
            continue
        parameters = re.sub(r"\([^()]*\)|\[[^][]*\]|<[^<>]*>", "", match["parameters"]).split(",")
        labels = "".join(f"{label[0]}:" for parameter in parameters if (label := re.search(r"\w+", parameter)))
        tests.append(f"{target}.{suite}/{match['function']}({labels})")
    return tests


@cache
def files() -> dict[Path, list[str]]:
    """The tests of each Swift file in a test target."""
    paths = sorted(Path("Tests").glob("Covey*Tests/**/*.swift"))
    return {path: declared_in(path.read_text(), path.parts[1]) for path in paths}


def all_tests() -> list[str]:
    """Without the runner's own, which ends a shared host."""
    return sorted(test for tests in files().values() for test in tests if test != END_SHARED_HOST)


def variants(tests: list[str]) -> list[str]:
    prefixes = tuple(read_table(SOAK_ONLY))
    return [test for test in tests if test.startswith(prefixes)]


def in_gate(tests: list[str]) -> list[str]:
    left_out = {*variants(tests), *matching(tests, f"{LONG}|{REAL_VMM}")}
    return [test for test in tests if test not in left_out]


def tiers(gate: list[str]) -> tuple[list[str], list[str]]:
    """What `./test` runs, and what `./test --end-to-end` runs."""
    second = {test for test in gate if target_of(test) == END_TO_END and not re.search(FIRST_TIER, test)}
    return [test for test in gate if test not in second], [test for test in gate if test in second]


def group(tests: Iterable[str], environment: dict[str, str], shard: str = "") -> list[Job]:
    jobs: dict[str, Job] = {}
    for test in tests:
        name = test.split("/" if test.startswith(BY_SUITE) else ".")[0]
        if Job(name, environment, [test], shard).is_alone():
            name += "-alone"
        if shard:
            name += f"-{shard}"
        elif "COVEY_TEST_STORE" in environment:
            name += "-on-etcd"
        jobs.setdefault(name, Job(name, environment, shard=shard)).tests.append(test)
    return list(jobs.values())


def problems(tests: list[str]) -> list[str]:
    """Each listed variant exists, and so does each gate test that covers it."""
    gate = in_gate(tests)
    found: list[str] = []
    for variant, covers in read_table(SOAK_ONLY).items():
        if not any(test.startswith(variant) for test in tests):
            found.append(f"{SOAK_ONLY}: there is no test {variant}")
        if not covers:
            found.append(f"{SOAK_ONLY}: {variant} names no gate test that covers its claim")
        for cover in covers:
            if not any(test.startswith(cover) for test in gate):
                found.append(f"{SOAK_ONLY}: {cover}, which covers {variant}, is not in the gate")
    return found
