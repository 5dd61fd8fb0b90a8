"""The shards of the soak, and the record of their last passes."""

from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from gate import catalog
from gate.catalog import Job, matching
from gate.changes import Impact
from gate.checkout import changed_since, git, is_ancestor, is_commit, read_columns, write_rows
from gate.slots import Result

PASSES = Path("Tests/soak-passes.txt")
REFERENCE_CORES = 2
REFERENCE_SLOTS = 3
# The limit of a shard's share.
MOST_SECONDS = 20 * 60
# The limit of their sum, for a release.
MOST_TOTAL_SECONDS = 6 * 3600
# This shard builds Covey with empty caches, so it is exempt from those limits.
FRESH_HOST = "fresh-host"
FRESH_HOST_SECONDS = 60 * 60
SOAK = {"COVEY_SOAK": "1"}

# Tests that run with COVEY_SOAK, which raises the counts of some.
LONG_SHARDS = {
    "availability": r"\.LongAvailabilityTests/",
    "backups": r"\.LongBackupTests/",
    "cluster": r"\.(LongAddress|LongCluster|LongQuota|OwnCluster|TwoDaemons)Tests/",
    "damage": r"\.Long(Damage|DamagedFile|MovedRoot)Tests/",
    "databases": r"\.LongDataTests/",
    "debian13": r"\.LongDebian13Tests/",
    "dev-docker": r"\.LongSandboxTests/engine",
    "docker": r"\.LongDockerTests/",
    "docker-api": r"\.LongDockerAPITests/projects",
    "docker-builds": r"\.LongDockerAPITests/builds",
    "docker-differential": r"\.LongDockerAPITests/differential",
    "docker-first-build": r"\.LongDockerAPITests/firstBuild",
    "docker-joining": r"\.LongDockerAPITests/(joining|watching)",
    "docker-confinement": r"\.LongDockerAPITests/confinement",
    "docker-migration": r"\.LongContainerTests/",
    "docker-options": r"\.LongDockerAPITests/(comparison|mounts)",
    "docker-py": r"\.LongDockerAPITests/dockerPy",
    "docker-sharing": r"\.LongDockerAPITests/(sharing|sharedProject)",
    "etcd": r"\.Etcd(Condition|Coordination|Outage|Partition)Tests/|\.EtcdCertificateTests/ended\(",
    "etcd-chaos": r"\.EtcdSoakTests/",
    "etcd-conformance": r"\.EtcdConformanceTests/",
    "firecracker": r"\.LongFirecracker(Conformance)?Tests/",
    "firecracker-bench": r"\.LongFirecrackerBenchmarkTests/starts",
    "firecracker-copies": r"\.LongFirecracker(Ext4|XFS)Tests/",
    "firecracker-e2b": r"\.LongFirecracker(Sandbox|Systemd)Tests/",
    "firecracker-mixed": r"\.LongFirecracker(Cluster|Feature)Tests/",
    "firecracker-stacks": r"\.LongFirecrackerStackTests/",
    "firecracker-stress": r"\.LongFirecracker(Recovery|Resume)Tests/",
    FRESH_HOST: r"\.LongFreshHostTests/",
    "harbor": r"\.LongFrameworkTests/harbor",
    "histories": r"\.HistoryTests/histories\(",
    "histories-real": r"\.LongHistoryTests/",
    "inspect": r"\.LongFrameworkTests/inspect",
    "kvm": r"\.LongKVMTests/",
    "kvm-devices": r"\.LongFirecrackerBenchmarkTests/devices",
    "manual-cluster": r"\.ManualTests/cluster",
    "manual-docker": r"\.LongDockerAPITests/manual",
    "manual-howtos": r"\.(Long)?ManualTests/howTos",
    "manual-sandbox": r"\.LongSandboxTests/manual",
    "memory": r"\.MemoryTests/filled",
    "migration": r"\.(QEMUMigration|LongMultiQueue)Tests/",
    "overload": r"\.LongDockerAPITests/overloadedStarts",
    "overload-build": r"\.LongDockerAPITests/overloadedBuild",
    "overload-forks": r"\.LongDockerAPITests/overloadedForks",
    "package": r"\.LongPackageTests/",
    "package-install": r"\.LongInstallTests/",
    "package-upgrade": r"\.LongPackageUpgradeTests/",
    "power": r"\.LongPowerTests/sqlite",
    "power-etcd": r"\.LongPowerTests/etcd",
    "replace-compose": r"\.LongReplacementTests/compose",
    "replace-service": r"\.LongReplacementTests/service",
    "replace-stack": r"\.LongReplacementTests/stack",
    "restore": r"\.LongRestoreTests/",
    "restrictions": r"\.LongRestrictionTests/",
    "runbook": r"\.LongRunbookTests/",
    "sandbox-jupyter": r"\.LongSandboxTests/interpreter",
    "sandbox-templates": r"\.LongSandboxTests/templates",
    "sandboxes": r"\.LongSandboxTests/(?!interpreter|manual|templates|secrets|engine|trust|routes)",
    "secret-routes": r"\.LongSandboxTests/routes",
    "secret-trust": r"\.LongSandboxTests/trust",
    "secrets": r"\.LongSandboxTests/secrets|\.LongSecretTests/",
    "service-nodes": r"\.LongServiceTests/(nodes|volumes)",
    "service-updates": r"\.LongServiceTests/(updates|failures)",
    "sessions": r"\.Long(Workspace|Terminal|Fork|Readiness)Tests/",
    "simulation-cluster": r"\.ClusterSimulationTests/",
    "simulation-failover": r"\.FailoverSimulationTests/",
    "simulation-services": r"\.ServicePlannerTests/histories",
    "simulation-stacks": r"\.HistoryTests/(planIsAction|editsEqualFreshApply|interrupted|obstructed)",
    "software": r"\.Long(CloudInit|SSH)Tests/",
    "stack-compose": r"\.LongStackBackupTests/compose",
    "stack-directories": r"\.LongStackBackupTests/(directories|lostNode)",
    "stack-drills": r"\.LongStackBackupTests/drills",
    "stack-fork": r"\.LongStackForkTests/(stack|compose)|\.ManualTests/stackFork",
    "stack-fork-faults": r"\.LongStackForkTests/(killed|cluster)",
    "stack-instant": r"\.LongStackBackupTests/instant",
    "stack-killed": r"\.LongStackBackupTests/killed",
    "stack-loss": r"\.LongStackBackupTests/stack",
    "stack-trial": r"\.LongStackBackupTests/trial",
    "stress-recovery": r"MachineTests\.(BusyHost|FaultPoint|Kill)Tests/|BootTests/busyHost",
    "tasks": r"\.BatchTests/life",
    "trash": r"\.LongStackForkTests/undo|\.HistoryTests/removedContainers",
    "upgrade": r"\.Long(Cluster|Proxy)?UpgradeTests/",
    "vpn": r"\.LongVPNTests/",
    "wireguard": r"\.LongServiceTests/wireGuard",
}
# Other tests of the gate that have higher counts with COVEY_SOAK.
RAISED = r"\.(ConsoleTests/console|CopyTests/tree|SSHTests/busybox|WorkspaceTests/git|BootTemplateTests/distinct)\("
# Those, and the variants of Tests/soak-only.txt that no shard above runs.
VARIANT_SHARDS = {
    "variants-1": r"^(?!CoveyMachineTests)",
    "variants-2": r"MachineTests\.[A-L]",
    "variants-3": r"MachineTests\.[M-R]",
    "variants-4": r"MachineTests\.[S-Z]",
}
# The gate's end-to-end tests, with the daemon's state on etcd. Clusters are on etcd in the gate already.
ON_ETCD_SHARDS = {
    "on-etcd-1": r"MachineTests\.(?!Availability|Cluster)[A-O]",
    "on-etcd-2": r"MachineTests\.(?!Sandbox)[P-Z]",
}
# The gate's component suites on the unoptimised build, which checks assertions.
ASSERTIONS = "assertions"
NAMES = sorted([*LONG_SHARDS, *VARIANT_SHARDS, *ON_ETCD_SHARDS, ASSERTIONS])


class Pass(NamedTuple):
    commit: str
    date: str
    # Both on the reference host, without builds and fixtures.
    seconds: int
    # What the shard adds to a run of the whole soak, in which others fill its idle time.
    share: int

    @staticmethod
    def of(results: list[Result], commit: str, scale: float) -> "Pass":
        def share_of(result: Result) -> float:
            if result.job.is_alone():
                return result.cost.seconds
            return max(result.cost.cpu_seconds / REFERENCE_CORES, result.cost.seconds / REFERENCE_SLOTS)

        share = sum(map(share_of, results))
        seconds = max(share, *(result.cost.seconds for result in results))
        return Pass(commit, datetime.now(UTC).date().isoformat(), round(seconds * scale), round(share * scale))


def shards(tests: list[str]) -> dict[str, list[Job]]:
    found = {name: catalog.group(matching(tests, pattern), SOAK, name) for name, pattern in LONG_SHARDS.items()}
    taken = {test for jobs in found.values() for test in tests_of(jobs)}
    variants = sorted({*catalog.variants(tests), *matching(tests, RAISED)} - taken)
    for name, pattern in VARIANT_SHARDS.items():
        found[name] = catalog.group(matching(variants, pattern), SOAK, name)
    for name, pattern in ON_ETCD_SHARDS.items():
        found[name] = catalog.group(matching(catalog.in_gate(tests), pattern), {"COVEY_TEST_STORE": "etcd"}, name)
    components = [test for test in catalog.in_gate(tests) if catalog.target_of(test) != catalog.END_TO_END]
    found[ASSERTIONS] = catalog.group(components, {"COVEY_BUILD": "test"}, ASSERTIONS)
    return found


def tests_of(jobs: list[Job]) -> list[str]:
    return [test for job in jobs for test in job.tests]


def read_passes() -> dict[str, Pass]:
    rows = read_columns(PASSES, r"[0-9a-f]+ \S+ \d+ \d+")
    return {name: Pass(commit, date, *map(int, times)) for name, (commit, date, *times) in rows.items()}


def expected_seconds(name: str, passes: dict[str, Pass]) -> int:
    """0 if it is unknown."""
    if name in passes:
        return passes[name].seconds
    return FRESH_HOST_SECONDS if name == FRESH_HOST else 0


def record_pass(name: str, passed: Pass) -> None:
    passes = read_passes() | {name: passed}
    rows = [f"{name:19} {row.commit} {row.date} {row.seconds:5} {row.share:5}" for name, row in passes.items()]
    write_rows(PASSES, rows)


def stale(shards: dict[str, list[Job]], passes: dict[str, Pass], impact: Impact) -> list[str]:
    """The shards that a change since their last pass can affect. Those without a pass come first, then the oldest."""
    ages: dict[str, int] = {}
    for name, jobs in shards.items():
        last = passes.get(name)
        if last is None or not is_commit(last.commit):
            ages[name] = 0
        elif impact.select(changed_since(last.commit), tests_of(jobs)):
            ages[name] = int(git("rev-list", "--count", last.commit))
    return sorted(ages, key=lambda name: (ages[name], name))


def not_passed_between(previous: str, release: str, names: list[str], passes: dict[str, Pass]) -> list[str]:
    """The shards whose last pass is not on a commit after one release, up to and including the next."""

    def is_between(commit: str) -> bool:
        return is_ancestor(commit, release) and is_ancestor(previous, commit) and not is_ancestor(commit, previous)

    return [name for name in names if name not in passes or not is_between(passes[name].commit)]


def excess(passes: dict[str, Pass]) -> str | None:
    """Says by how much the whole soak is too long; None if it is not."""
    total = sum(last.share for name, last in passes.items() if name != FRESH_HOST)
    if total <= MOST_TOTAL_SECONDS:
        return None
    return f"{PASSES}: the shares sum to {total} s, over {MOST_TOTAL_SECONDS}"


def problems(tests: list[str], shards: dict[str, list[Job]], passes: dict[str, Pass]) -> list[str]:
    run = {*catalog.in_gate(tests), *matching(tests, catalog.REAL_VMM)}
    run |= {test for jobs in shards.values() for test in tests_of(jobs)}
    found = [f"nothing runs {test}; add it to a shard in scripts/gate/soak.py" for test in tests if test not in run]
    found += [f"the shard {name} has no tests" for name, jobs in shards.items() if not jobs]
    for name, last in passes.items():
        if name not in shards:
            found.append(f"{PASSES}: there is no shard {name}; delete its row")
        elif last.share > MOST_SECONDS and name != FRESH_HOST:
            found.append(f"{PASSES}: {name} has a share of {last.share} s, over {MOST_SECONDS}; split it")
    return found
