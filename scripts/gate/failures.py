"""The tests that have failed and not passed since, for `./test --failed`."""

import json
from pathlib import Path
from typing import NamedTuple

from gate import catalog
from gate.catalog import END_SHARED_HOST, END_TO_END, Job
from gate.slots import Result

FAILURES = Path(".build-test/failed.json")


class Failure(NamedTuple):
    test: str
    environment: dict[str, str]
    # The COVEY_BUILD and COVEY_SEED that it failed with.
    build: str
    seed: str


def read() -> list[Failure]:
    """Without tests that no longer exist. The latest is last."""
    if not FAILURES.exists():
        return []
    known = set(catalog.all_tests())
    return [Failure(*row) for row in json.loads(FAILURES.read_text()) if row[0] in known]


def update(results: list[Result], build: str, seed: str) -> None:
    failures = read()
    for result in results:
        job = result.job
        failures = [old for old in failures if old.test not in job.tests or old.environment != job.environment]
        # The tests of an end-to-end suite share a host, and may need what an earlier one left there.
        repeated = job.tests if result.failed and job.name.startswith(END_TO_END) else result.failed
        failures += [Failure(test, job.environment, build, seed) for test in repeated if test != END_SHARED_HOST]
    FAILURES.write_text(json.dumps(failures))


def jobs(failures: list[Failure]) -> list[Job]:
    """A suite that failed both in the gate and in a shard is two jobs, with a log each."""
    found: dict[str, Job] = {}
    for failure in failures:
        job = catalog.group([failure.test], failure.environment)[0]
        name = job.name + "-soak" * ("COVEY_SOAK" in job.environment)
        found.setdefault(name, Job(name, job.environment)).tests.append(failure.test)
    return list(found.values())
