"""The compiler runs that a build needs, read from the build description that SwiftPM writes."""

import json
import re
import zlib
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

OBJECT = re.compile(r"/release/([^/]+)\.build/.*\.o$")


def modified(path: str) -> float:
    """0 if there is no such file."""
    try:
        return Path(path).stat().st_mtime
    except OSError:
        return 0


@dataclass(frozen=True)
class Step:
    """Compiles a Swift module, or one file of a C module."""

    module: str
    # Written at the end of each run. Swift does not rewrite objects that are unchanged.
    stamp: str
    # The part of its module that it compiles.
    share: float
    is_needed: bool


def read_description(path: Path) -> tuple[dict[str, list[str]], list[dict[str, list[str]]]]:
    """The nodes of each target, and the inputs, outputs and arguments of each command."""
    targets: dict[str, list[str]] = {}
    commands: list[dict[str, list[str]]] = []
    for line in path.read_text().splitlines():
        key, _, value = line.strip().partition(": ")
        if key == "inputs":
            commands.append({key: json.loads(value), "outputs": [], "args": []})
        elif key in ("outputs", "args") and commands:
            commands[-1][key] = json.loads(value)
        elif key in ('"main"', '"test"'):
            targets[json.loads(key)] = json.loads(value)
    return targets, commands


class Arguments:
    """When the arguments of each step last changed, kept from build to build."""

    def __init__(self, description: Path) -> None:
        self.file = description.with_name("arguments.json")
        self.now = modified(str(description))
        self.known: dict[str, tuple[int, float]] = {}
        with suppress(OSError, ValueError):
            self.known = json.loads(self.file.read_text())

    def changed(self, stamp: str, arguments: list[str]) -> float:
        """0 if they never have."""
        checksum = zlib.crc32(" ".join(arguments).encode())
        previous, time = self.known.get(stamp, (checksum, 0))
        self.known[stamp] = (checksum, time if previous == checksum else self.now)
        return self.known[stamp][1]

    def save(self) -> None:
        self.file.write_text(json.dumps(self.known))


def steps(description: Path, target: str) -> list[Step]:
    """The steps of the target `main` or `test`. One is needed if its inputs or arguments have changed, or will."""
    targets, commands = read_description(description)
    producer = {output: index for index, command in enumerate(commands) for output in command["outputs"]}
    arguments = Arguments(description)
    found: list[tuple[str, str, bool]] = []

    @cache
    def visit(index: int) -> bool:
        inputs = commands[index]["inputs"]
        outputs = commands[index]["outputs"]
        earlier = [visit(producer[path]) for path in inputs if path in producer]
        match = OBJECT.search(outputs[0])
        if not match:
            return any(earlier)
        is_swift = outputs[-1].endswith(".swiftmodule")
        stamp = f"{outputs[0][: match.end(1)]}.build/{match[1].replace('-', '_')}.dia" if is_swift else outputs[0]
        changed = max(arguments.changed(stamp, commands[index]["args"]), *map(modified, inputs))
        is_needed = any(earlier) or not all(map(modified, outputs)) or changed > modified(stamp)
        found.append((match[1].replace("-", "_"), stamp, is_needed))
        return is_needed

    for node in targets[target]:
        visit(producer[node])
    arguments.save()
    modules = [module for module, _, _ in found]
    return [Step(module, stamp, 1 / modules.count(module), is_needed) for module, stamp, is_needed in found]
