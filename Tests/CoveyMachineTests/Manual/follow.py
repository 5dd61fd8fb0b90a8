#!/usr/bin/env python3
"""Runs the commands of a page in order, and compares their output: follow.py PAGE HEADING HOST=WRAPPER...

Every command in the `sh` blocks under the heading must succeed. Each runs in a shell of its own, behind the wrapper
command of the host that its prompt (`b$ `) names, or else of the first host.

- A `text` block is the standard output of the `sh` block before it, and `# prints: TEXT` that of one command.
- In both, `…` matches any text and the amount of white space is ignored. A word such as API_TOKEN, VM_ID or WEB_PORT matches
  one word, and stands for it in later commands.
- `# leave with KEYS` runs the command on a terminal, and types the keys once it shows a prompt or a table.
"""

import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(r".*<<'EOF'\n(?:.*\n)*?EOF$|(?:.*\\\n)*.+", re.MULTILINE)
PLACEHOLDER = re.compile(r"\b[A-Z]+_(?:TOKEN|ID|PORT)\b")


def blocks(page: Path, heading: str) -> list[tuple[str, str]]:
    """The language and text of each code block, up to the next heading of the same level."""
    text = page.read_text(encoding="utf-8").partition(f"{heading}\n")[2]
    prose = BLOCK.sub(lambda block: "x" * len(block[0]), text).partition(f"\n{heading.split()[0]} ")[0]
    found = BLOCK.findall(text[: len(prose)])
    if not found or re.search(r"```|~~~|\n\n {4}", prose) or {kind for kind, _ in found} - {"sh", "text"}:
        sys.exit(f"{page}: {heading} must have code blocks, all fenced as sh or text and not indented")
    return found


def run_on_terminal(words: list[str], keys: str) -> tuple[int, str]:
    ours, theirs = os.openpty()
    shown = b""
    with subprocess.Popen(["setsid", "--ctty", *words], stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        # The read fails with EIO when the command has exited.
        with contextlib.suppress(OSError):
            while data := os.read(ours, 4096):
                shown += data
                if keys and re.search(rb"# |NAME", shown):
                    os.write(ours, f"{keys}\n".encode())
                    keys = ""
    os.close(ours)
    if keys:
        sys.exit(f"{words[-1]}\nexited without waiting for input: {shown!r}")
    return process.returncode, shown.decode(errors="replace")


class Reader:
    def __init__(self, hosts: dict[str, str]) -> None:
        self.hosts = hosts
        self.tokens: dict[str, str] = {}

    def compare(self, expected: str, output: str) -> None:
        pattern = re.escape(" ".join(expected.split())).replace("…", ".*")
        pattern = PLACEHOLDER.sub(lambda name: rf"(?P<{name[0]}>\S+)", pattern)
        match = re.fullmatch(pattern, " ".join(output.split()))
        if not match:
            sys.exit(f"expected:\n{expected}\nprinted:\n{output}")
        self.tokens.update(match.groupdict())

    def run(self, line: str) -> str:
        print(line.partition("\n")[0], flush=True)
        began = time.monotonic()
        host, command = next(iter(self.hosts)), line
        if prompt := re.match(r"(\w+)\$ ", line):
            host, command = prompt[1], line[prompt.end() :]
        command = PLACEHOLDER.sub(lambda name: self.tokens.get(name[0], name[0]), command)
        shell = ["timeout", "--foreground", "--kill-after=5", "400", "bash", "-euo", "pipefail", "-c", command]
        words = shlex.split(self.hosts[host]) + shell
        if keys := re.search(r"# leave with (\w+)$", line):
            code, output = run_on_terminal(words, keys[1])
        else:
            ran = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, encoding="utf-8", check=False)
            code, output = ran.returncode, ran.stdout
        print(f"{output}({time.monotonic() - began:.1f} s)", flush=True)
        if code != 0:
            sys.exit(f"{line}\nexited with {code}")
        if expected := re.search(r"# prints: (.*)$", line):
            self.compare(expected[1], output)
        return output


def main() -> None:
    page, heading, *hosts = sys.argv[1:]
    reader = Reader(dict(host.split("=", 1) for host in hosts))
    steps = blocks(Path(page), heading)
    with tempfile.TemporaryDirectory(prefix="cvy-manual-") as directory:
        shutil.copy(page, directory)
        os.chdir(directory)
        os.environ.update(XDG_CONFIG_HOME=f"{directory}/.config", TERM="xterm", no_proxy="*")
        output = ""
        for kind, text in steps:
            if kind == "sh":
                output = "".join(reader.run(command) for command in COMMAND.findall(text))
            else:
                reader.compare(text, output)


if __name__ == "__main__":
    main()
