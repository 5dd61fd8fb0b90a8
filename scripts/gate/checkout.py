"""The checkout's tables and git history. Paths are relative to the current directory, which is the checkout."""

import re
import subprocess
from pathlib import Path


class UsageError(Exception):
    """A failure that the user can fix."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(f"error: {message}\nhint: {hint}")


def read_table(path: Path) -> dict[str, list[str]]:
    """The words of each row, by its first word. `#` starts a comment, and an indented line continues a row."""
    rows: dict[str, list[str]] = {}
    row: list[str] = []
    for line in path.read_text().splitlines():
        words = line.partition("#")[0].split()
        if words and not line[0].isspace():
            name = words.pop(0)
            if name in rows:
                raise UsageError(f"{path} has two rows for {name}", "merge them")
            row = rows[name] = []
        row += words
    return rows


def read_columns(path: Path, pattern: str) -> dict[str, list[str]]:
    """A table that the runner writes, in which the words after each name match a pattern."""
    rows = read_table(path)
    for name, words in rows.items():
        if not re.fullmatch(pattern, " ".join(words)):
            raise UsageError(f"{path} has a malformed row for {name}", "delete the row, and record it again")
    return rows


def write_rows(path: Path, rows: list[str]) -> None:
    """Replaces the rows of a table, and keeps its comments."""
    comments = [line for line in path.read_text().splitlines() if line.startswith("#")]
    path.write_text("".join(f"{line}\n" for line in comments + sorted(rows)))


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", "--no-optional-locks", *arguments], text=True).rstrip("\n")


def succeeds(*arguments: str) -> bool:
    return subprocess.run(["git", *arguments], capture_output=True, check=False).returncode == 0


def is_commit(name: str) -> bool:
    return succeeds("rev-parse", "--verify", "--end-of-options", f"{name}^{{commit}}")


def is_ancestor(older: str, newer: str) -> bool:
    """True also if they are the same commit; false if either is unknown."""
    return succeeds("merge-base", "--is-ancestor", older, newer)


def changed_since(commit: str) -> list[str]:
    """The files that differ from a commit, uncommitted and untracked ones too. A rename counts as both paths."""
    tracked = git("diff", "-z", "--name-only", "--no-renames", commit, "--")
    untracked = git("ls-files", "-z", "--others", "--exclude-standard")
    return sorted(set(f"{tracked}\0{untracked}".split("\0")) - {""})
