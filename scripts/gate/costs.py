"""The recorded cost of each gate suite, and the budget that they share."""

import lzma
import random
import statistics
import time
from pathlib import Path
from typing import NamedTuple

from gate.catalog import Job
from gate.checkout import read_columns, write_rows

COSTS = Path("Tests/costs.txt")
# In CPU seconds of the reference host. To add a suite, make another cheaper or move a variant to the soak.
BUDGET = 2486
MOST_BOOTS = 170
# What `calibrate` takes on the reference host. Changing either changes the unit of every recorded cost.
REFERENCE_SECONDS = 0.22
# A suite may have this many times the tests that it had when its cost was recorded.
GROWTH = 1.1


class Record(NamedTuple):
    """A suite's cost, with its times scaled to the reference host."""

    seconds: int
    cpu_seconds: int
    boots: int
    tests: int


def calibrate() -> float:
    """The CPU seconds of a fixed job. Like the suites, it is limited by branches and memory latency."""
    generator = random.Random(0)
    text = generator.randbytes(400_000).translate(b"abcdefgh" * 32)
    start = time.process_time()
    lzma.compress(text, preset=6)
    return time.process_time() - start


def scale(samples: list[float]) -> float:
    """Converts this host's seconds to those of the reference host."""
    return REFERENCE_SECONDS / statistics.median(samples + [calibrate() for _ in range(5 - len(samples))])


def read() -> dict[str, Record]:
    return {name: Record(*map(int, row)) for name, row in read_columns(COSTS, r"\d+ \d+ \d+ \d+").items()}


def write(records: dict[str, Record]) -> None:
    write_rows(COSTS, [f"{name:50}" + "".join(f"{value:5}" for value in row) for name, row in records.items()])


def problems(gate: list[Job], records: dict[str, Record]) -> list[str]:
    found: list[str] = []
    for job in gate:
        remedy = f"run ./test --record --only '^{job.name.removesuffix('-alone')}\\b'"
        if job.name not in records:
            found.append(f"{COSTS}: {job.name} has no recorded cost; {remedy}")
        elif len(job.tests) > records[job.name].tests * GROWTH:
            before = records[job.name].tests
            found.append(f"{COSTS}: {job.name} has grown from {before} to {len(job.tests)} tests; {remedy}")
    for name in sorted(records.keys() - {job.name for job in gate}):
        found.append(f"{COSTS}: {name} is not in the gate; delete its row")
    remedy = "share a host or a fixture, or move a variant to Tests/soak-only.txt"
    if (total := sum(record.cpu_seconds for record in records.values())) > BUDGET:
        found.append(f"{COSTS}: the gate costs {total} CPU seconds, over its budget of {BUDGET}; {remedy}")
    if (boots := sum(record.boots for record in records.values())) > MOST_BOOTS:
        found.append(f"{COSTS}: the gate boots {boots} VMs, over its budget of {MOST_BOOTS}; {remedy}")
    return found
