"""Runs built tests, one process per job and several at a time. A skipped test is a failure."""

import multiprocessing
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

from gate import costs
from gate.catalog import ALONE, END_SHARED_HOST, Job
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
    if job.name == "CoveyHistoryTests":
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
    if failed:
        failures = "\n".join(re.findall(FAILURE, log.read_text(errors="replace")))
        lines += [line[:800] for line in failures.splitlines()[:80]]
        if status != 1:
            lines.append(subprocess.check_output(["scripts/unfinished", log], text=True).rstrip())
        lines.append(f"      exit status {status}; log: {log}")
    print("\n".join(lines), flush=True)
    return Result(job, failed, cost, calibration, "\n".join(lines[:6]))


def run_in_slots(jobs: list[Job], slots: int) -> Iterator[Result]:
    """A slot is a process that runs one job after another. Its suites share a daemon, which it ends last."""
    context = multiprocessing.get_context("fork")
    taken = context.Value("i", 0)
    reader, writer = context.Pipe(duplex=False)
    runner = os.getpid()

    def take() -> Job | None:
        # A slot outlives a runner that is killed.
        if os.getppid() != runner:
            return None
        with taken.get_lock():
            taken.value += 1
            return jobs[taken.value - 1] if taken.value <= len(jobs) else None

    def report(job: Job) -> None:
        result = run_job(job)
        # A long result takes several writes, which must not mix with those of another slot.
        with taken.get_lock():
            writer.send(result)

    def work(number: int) -> None:
        directory = os.environ["COVEY_TEST_SLOT"] = tempfile.mkdtemp(prefix="slot-", dir=os.environ["COVEY_TEST_CACHE"])
        try:
            while job := take():
                report(job)
        finally:
            if os.listdir(directory):
                report(Job(f"shared-host-{number}", {}, [END_SHARED_HOST]))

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


def run(jobs: list[Job], slots: int) -> list[Result]:
    """Starts the short jobs first, then new ones and the longest, so that the run does not end on one core."""
    LOGS.mkdir(parents=True, exist_ok=True)
    recorded = costs.read()

    def order(job: Job) -> tuple[bool, int]:
        seconds = recorded[job.name].seconds if job.name in recorded else sys.maxsize
        return seconds >= SHORT_SECONDS, -seconds

    jobs = sorted(jobs, key=order)
    results: list[Result] = []
    with tempfile.TemporaryDirectory(prefix="cvy-cache-", dir="/tmp") as cache:
        os.chmod(cache, 0o755)
        os.environ.update(COVEY_TEST_CACHE=cache, SWIFT_DETERMINISTIC_HASHING="1")
        results += run_in_slots([job for job in jobs if not job.matches(ALONE)], slots)
        results += run_in_slots([job for job in jobs if job.matches(ALONE)], 1)
    return results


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
