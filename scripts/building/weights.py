"""The CPU time that each module takes to compile."""

import os
import re
from collections import Counter
from contextlib import suppress
from pathlib import Path

from gate.checkout import read_columns, write_rows

WEIGHTS = Path("scripts/building/weights.txt")
OUTPUT = re.compile(r"\0-o\0[^\0]*/release/([^/\0]+)\.build/|\0-module-name\0([^\0]+)\0")


def read(checkout: Path) -> dict[str, int]:
    return {module: int(seconds) for module, (seconds,) in read_columns(checkout / WEIGHTS, r"\d+").items()}


class Recorder:
    """Samples the compilers that write to a scratch directory."""

    def __init__(self, scratch: Path) -> None:
        self.scratch = f"{scratch}/"
        # The module and the CPU seconds of each process, by its pid and start time.
        self.processes: dict[tuple[str, str], tuple[str, float]] = {}

    def sample(self) -> None:
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                name, _, rest = (process / "stat").read_text(errors="replace").rpartition(") ")
                if not re.search(r"\((swift-frontend|clang)", name):
                    continue
                arguments = (process / "cmdline").read_text(errors="replace")
                if self.scratch in arguments and (match := OUTPUT.search(arguments)):
                    fields = rest.split()
                    seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
                    self.processes[process.name, fields[19]] = ((match[1] or match[2]).replace("-", "_"), seconds)

    def write(self, checkout: Path) -> None:
        """Modules that were not compiled keep their weights."""
        measured: Counter[str] = Counter()
        for module, seconds in self.processes.values():
            measured[module] += round(seconds * 100)
        weights = read(checkout) | {module: max(round(total / 100), 1) for module, total in measured.items()}
        write_rows(checkout / WEIGHTS, [f"{module:36} {seconds:4}" for module, seconds in weights.items()])
