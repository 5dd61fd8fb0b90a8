"""Decides when another job of the soak may start. Some jobs keep two cores busy, and others mostly wait."""

import multiprocessing
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

WINDOW_SECONDS = 15
IDLE_CORES = 0.4


def idle_seconds() -> float:
    """Of the cores that this process may use, since the host booted."""
    cores = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in cores) / os.sysconf("SC_CLK_TCK")


class Admission:
    """Admits one job per core, and a further one only after a part of a core has been idle. Slots inherit it."""

    def __init__(self, cores: int) -> None:
        context = multiprocessing.get_context("fork")
        self.cores = context.Value("i", cores)
        # Slots wait in turn, so that a busy one does not overtake another for ever.
        self.queue = context.Lock()

    @contextmanager
    def turn(self) -> Iterator[None]:
        with self.queue:
            self.await_room()
            self.take_cores(1)
        try:
            yield
        finally:
            self.take_cores(-1)

    def take_cores(self, count: int) -> None:
        with self.cores.get_lock():
            self.cores.value -= count

    def await_room(self) -> None:
        """Ends at the latest with the running jobs, which have deadlines."""
        readings = [idle_seconds()]
        while self.cores.value <= 0:
            time.sleep(1)
            readings = [*readings[-WINDOW_SECONDS:], idle_seconds()]
            if len(readings) > WINDOW_SECONDS and readings[-1] - readings[0] >= IDLE_CORES * WINDOW_SECONDS:
                return
