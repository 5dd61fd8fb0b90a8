"""Finds the tests that a change can affect."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from gate import catalog
from gate.checkout import UsageError, git, is_commit, read_table

AFFECTED = Path("Tests/affected.txt")
EVERYTHING = "*"


@dataclass
class Target:
    directory: str
    dependencies: list[str]


def read_targets() -> dict[str, Target]:
    environment = {name: value for name, value in os.environ.items() if name != "COVEY_ONLY"}
    package = json.loads(subprocess.check_output(["swift", "package", "dump-package"], env=environment))
    return {
        target["name"]: Target(
            target.get("path") or f"Tests/{target['name']}",
            [dependency["byName"][0] for dependency in target["dependencies"] if "byName" in dependency],
        )
        for target in package["targets"]
    }


def base_commit(base: str) -> str:
    """Where HEAD left `base`. By default that is the upstream branch, or HEAD itself without one."""
    if not base:
        base = "@{upstream}" if is_commit("@{upstream}") else "HEAD"
    if not is_commit(base):
        raise UsageError(f"{base} is not a commit", "name a branch or a commit, as in ./test --changed HEAD~3")
    return git("merge-base", base, "HEAD")


class Impact:
    """Selects component suites by the target graph, and end-to-end suites by the rows of `Tests/affected.txt`."""

    def __init__(self, targets: dict[str, Target], rows: dict[str, list[str]], files: dict[Path, list[str]]) -> None:
        self.targets = targets
        self.rows = rows
        self.files = files

    @classmethod
    def of_checkout(cls) -> "Impact":
        return cls(read_targets(), read_table(AFFECTED), catalog.files())

    def select(self, paths: list[str], tests: list[str]) -> list[str]:
        names = {name for path in paths for name in self.names(path)}
        return [test for test in tests if names & {EVERYTHING, catalog.target_of(test), catalog.suite_of(test)}]

    def names(self, path: str) -> set[str]:
        """The targets and suites that a file affects."""
        owners = {name for name, target in self.targets.items() if path.startswith(f"{target.directory}/")}
        components = self.dependents(owners) - {catalog.END_TO_END}
        if components and path.startswith("Tests/"):
            return components
        if self.files.get(Path(path)) and path not in self.rows:
            return self.users_of_suites(Path(path))
        prefixes = [prefix for prefix in self.rows if path.startswith(prefix)]
        if prefixes:
            return components | self.expand(self.rows[max(prefixes, key=len)])
        return {EVERYTHING}

    def expand(self, words: list[str]) -> set[str]:
        """A word that starts with @ stands for the row of that name."""
        return {name for word in words for name in (self.expand(self.rows[word]) if word[0] == "@" else [word])}

    def dependents(self, names: set[str]) -> set[str]:
        """The targets, and all that depend on them."""
        above = {name for name, target in self.targets.items() if names.intersection(target.dependencies)}
        return names if above <= names else self.dependents(names | above)

    def users_of_suites(self, path: Path) -> set[str]:
        """The end-to-end suites of a file, and those of each file that calls them. A caller in Support affects all."""
        suites = {catalog.suite_of(test) for test in self.files[path]}
        call = re.compile(rf"\b({'|'.join(suites)})[.(]")
        for other, tests in self.files.items():
            if other != path and other.parts[1] == catalog.END_TO_END and call.search(other.read_text()):
                suites |= {catalog.suite_of(test) for test in tests} if tests else self.names(str(other))
        return suites

    def problems(self, paths: list[str]) -> list[str]:
        """Each row matches one of the checkout's files, and names only what exists."""
        known = {EVERYTHING, *self.targets, *(row for row in self.rows if row[0] == "@")}
        known |= {catalog.suite_of(test) for tests in self.files.values() for test in tests}
        found: list[str] = []
        for prefix, words in self.rows.items():
            if prefix[0] != "@" and not any(path.startswith(prefix) for path in paths):
                found.append(f"{AFFECTED}: no file starts with {prefix}")
            found += [f"{AFFECTED}: there is no suite or target {word}" for word in words if word not in known]
        return found
