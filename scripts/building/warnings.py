"""The compilers' warnings about our code. A compiler prints each only once, so they are kept beside its objects."""

import re
from pathlib import Path

# SwiftPM's own warnings have no location, and it suppresses those of dependencies.
WARNING = re.compile(r"^\S.*:\d+(:\d+)?: warning: (?!.*\[#DeprecatedDeclaration)")
# A warning in a macro's expansion names its file only in a note.
EXPANSION = re.compile(r"/\S.*:\d+:\d+: note: expanded code originates here")


class Warnings:
    def __init__(self, scratch: Path) -> None:
        self.file = scratch / "warnings"

    def read(self) -> list[str]:
        return list(dict.fromkeys(self.file.read_text().splitlines())) if self.file.exists() else []

    def record(self, line: str) -> None:
        previous = self.read()[-1:] if EXPANSION.search(line) else []
        if WARNING.search(line) or (previous and previous[0].startswith("macro expansion")):
            with self.file.open("a") as file:
                print(line, file=file)

    def renew(self) -> None:
        """Forgets the warnings, and has their files compiled again, which repeats those that still apply."""
        for line in self.read():
            if (match := re.search(r"(/.*?):\d+:", line)) and Path(match[1]).is_file():
                Path(match[1]).touch()
        self.file.unlink(missing_ok=True)
