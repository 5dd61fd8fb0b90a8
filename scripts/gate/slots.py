"""Runs built tests, one process per job and several at a time. A skipped test is a failure."""

import multiprocessing
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

from gate import costs
from gate.admission import Admission
from gate.catalog import END_SHARED_HOST, Job
from gate.process_cost import Cost, measure

LOGS = Path(".build-test/logs")
# A failure's first line, and the indented lines that continue it.
FAILURE = r"(?m)^.*(?:✘.* recorded an issue|↳ (?!Testing Library|Target Platform)|➜|Fatal).*(?:\n  .*){0,78}"
# Suites that are recorded below this many seconds start first, so that their failures are seen at once.
SHORT_SECONDS = 10


class Result(NamedTuple):
    job: Job
    failed: list[str]
    cost: Cost
    calibration: float
    summary: str


def command(build: str) -> list[str]:
    """Runs the tests that the build step of scripts/prepare-tests has provided."""
    directory = os.environ[f"COVEY_BUILT_{build.upper()}"]
    return [f"{directory}/coveyPackageTests.xctest", "--testing-library", "swift-testing"]


def passed_tests(report: Path) -> set[str]:
    try:
        cases = list(ElementTree.parse(report).iter("testcase"))
    except (OSError, ElementTree.ParseError):
        return set()
    passed = (case for case in cases if not any(child.tag in ("failure", "error", "skipped") for child in case))
    return {f"{case.get('classname')}/{case.get('name')}" for case in passed}


def run_job(job: Job) -> Result:
    log = LOGS / f"{job.name}.log"
    report = Path(os.environ["COVEY_TEST_CACHE"], f"report-{os.getpid()}.xml")
    report.unlink(missing_ok=True)
    # A flat alternation of whole ids is slow to match, so a job names its tests below their common prefix.
    prefix = os.path.commonprefix(job.tests)
    pattern = f"^{re.escape(prefix)}({'|'.join(re.escape(test[len(prefix) :]) for test in job.tests)})"
    width = "1" if job.matches("^Covey(Machine|EtcdStore|Artifacts|QEMU)Tests") else "2"
    arguments = ["--filter", pattern, "--xunit-output", str(report), "--experimental-maximum-parallelization-width"]
    minutes = 60 if "COVEY_SOAK" in job.environment or "COVEY_COVERAGE" in os.environ else 20
    if job.name.startswith("CoveyHistoryTests"):
        minutes += int(os.environ.get("COVEY_HISTORIES", "0")) // 2
    if job.matches(r"\.LongFreshHostTests/"):
        minutes = 240
    deadline = ["timeout", "--foreground", "--kill-after=30", f"{minutes}m"]
    calibration = costs.calibrate()
    line = [*deadline, *command(job.build()), *arguments, width]
    status, cost = measure(line, os.environ | job.environment, log)
    passed = passed_tests(report)
    failed = [test for test in job.tests if test not in passed]
    if status != 0 and not failed:
        # The suite itself failed, for example by a leak.
        failed = job.tests
    spent = f"{cost.seconds:4} s {cost.cpu_seconds:4} CPU s {cost.boots:3} boots"
    lines = [f"{'FAIL' if failed else 'ok':4} {spent} {len(job.tests):4} tests  {job.name}"]
    if cost.fixture_seconds:
        lines[0] += f", after {cost.fixture_seconds} s for fixtures"
    if failed:
        failures = "\n".join(re.findall(FAILURE, log.read_text(errors="replace")))
        lines += [line[:800] for line in failures.splitlines()[:80]]
        if status != 1:
            lines.append(subprocess.check_output(["scripts/unfinished", log], text=True).rstrip())
        lines.append(f"      exit status {status}; log: {log}")
    print("\n".join(lines), flush=True)
    return Result(job, failed, cost, calibration, "\n".join(lines[:6]))


def run_in_slots(
    jobs: list[Job], slots: int, fits: Callable[[str], bool] = lambda _: True, admission: Admission | None = None
) -> Iterator[list[Result]]:
    """A slot is a process that runs one job after another. Its suites of one shard share a daemon.

    The result of the last of them comes with that of ending the daemon. A shard that no longer `fits` is left out.
    """
    context = multiprocessing.get_context("fork")
    taken = context.Value("i", 0)
    reader, writer = context.Pipe(duplex=False)
    runner = os.getpid()

    def is_left_out(index: int, has_left_out: bool) -> bool:
        continues_shard = index > 0 and jobs[index - 1].shard == jobs[index].shard
        return has_left_out if continues_shard else not fits(jobs[index].shard)

    def take() -> Job | None:
        # A slot outlives a runner that is killed.
        if os.getppid() != runner:
            return None
        with taken.get_lock():
            first = taken.value
            while taken.value < len(jobs) and is_left_out(taken.value, taken.value > first):
                taken.value += 1
            taken.value += 1
            return jobs[taken.value - 1] if taken.value <= len(jobs) else None

    def work(number: int) -> None:
        directory = os.environ["COVEY_TEST_SLOT"] = tempfile.mkdtemp(prefix="slot-", dir=os.environ["COVEY_TEST_CACHE"])
        following = take()
        while job := following:
            results: list[Result] = []
            following = None
            try:
                with admission.turn() if admission else nullcontext():
                    results.append(run_job(job))
                following = take()
            finally:
                if (following is None or following.shard != job.shard) and os.listdir(directory):
                    results.append(run_job(Job(f"shared-host-{number}", {}, [END_SHARED_HOST], job.shard)))
            # A long result takes several writes, which must not mix with those of another slot.
            with taken.get_lock():
                writer.send(results)

    workers = [context.Process(target=work, args=(number,)) for number in range(slots)]
    for worker in workers:
        worker.start()
    writer.close()
    try:
        with suppress(EOFError):
            while True:
                yield reader.recv()
    finally:
        for worker in workers:
            worker.join()
    if any(worker.exitcode for worker in workers):
        sys.exit("error: a slot of the test runner failed, so results are missing")


def run_in_order(
    jobs: list[Job], slots: int, fits: Callable[[str], bool] = lambda _: True, admission: Admission | None = None
) -> Iterator[list[Result]]:
    """The jobs that need the whole host come last."""
    LOGS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="cvy-cache-", dir="/tmp") as cache:
        os.chmod(cache, 0o755)
        os.environ.update(COVEY_TEST_CACHE=cache, SWIFT_DETERMINISTIC_HASHING="1")
        yield from run_in_slots([job for job in jobs if not job.is_alone()], slots, fits, admission)
        yield from run_in_slots([job for job in jobs if job.is_alone()], 1, fits)


def run(jobs: list[Job], slots: int) -> list[Result]:
    """Starts the short jobs first, then new ones and the longest, so that the run does not end on one core."""
    recorded = costs.read()

    def order(job: Job) -> tuple[bool, int]:
        seconds = recorded[job.name].seconds if job.name in recorded else sys.maxsize
        return seconds >= SHORT_SECONDS, -seconds

    return [result for results in run_in_order(sorted(jobs, key=order), slots) for result in results]


@contextmanager
def cpu_load() -> Iterator[None]:
    """Keeps each core busy. The loops stop by themselves if this process is killed."""
    parent = os.getpid()

    def spin() -> None:
        with suppress(KeyboardInterrupt):
            while os.getppid() == parent:
                sum(range(100_000))

    loops = [multiprocessing.get_context("fork").Process(target=spin) for _ in os.sched_getaffinity(0)]
    for loop in loops:
        loop.start()
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.join()
