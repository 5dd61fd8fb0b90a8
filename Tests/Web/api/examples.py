"""Runs the examples of docs/HOWTO-http.md in one shell, and compares their output with the `text` blocks."""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from dataclasses import dataclass
from pathlib import Path

MANUAL = Path(__file__).resolve().parents[3] / "docs/HOWTO-http.md"
SETUP, TLS = "Turn it on", "TLS"


@dataclass
class Example:
    section: str
    language: str
    code: str
    output: str = ""


def read_examples():
    examples, section = [], ""
    for heading, language, code in re.findall(r"(?ms)^#+ ([^\n]*)$|^```(\w*)\n(.*?)^```$", MANUAL.read_text()):
        if heading:
            section = heading
        elif language == "text":
            examples[-1].output = code
        elif language not in ("yaml", "nginx"):
            assert language in ("sh", "python"), f"{section}: nothing runs a block of {language!r}"
            examples.append(Example(section, language, code))
    return examples


def check_examples(test, selected):
    """Runs the manual's setup, and then the examples of the sections that `selected` accepts."""
    everything = read_examples()
    shell, python = (example.code for example in everything if example.section == SETUP)
    examples = [example for example in everything if example.section != SETUP and selected(example.section)]
    test.assertTrue(examples)
    script = ["set -eo pipefail", shell]
    for number, example in enumerate(examples):
        test.assertTrue(example.output, f"{example.section}: an example shows no output")
        code = example.code if example.language == "sh" else shlex.join([sys.executable, "-c", python + example.code])
        script.append(f"{{\n{code}\n}} >{number}.out")
    script.append("covey token rm scripts")
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment["PATH"] = f"{Path(os.environ['COVEY']).parent}:{os.environ['PATH']}"
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run(
            ["bash", "-c", "\n".join(script)],
            cwd=directory,
            env=environment,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
        for number, example in enumerate(examples):
            output = Path(directory, f"{number}.out").read_text()
            test.assertEqual(output, example.output, f"{example.section}:\n{example.code}\n{done.stderr}")
    test.assertEqual(done.returncode, 0, done.stderr)


class Manual(unittest.TestCase):
    maxDiff = None

    def test_loopback(self):
        # end_to_end.py has a listener with TLS.
        check_examples(self, lambda section: section != TLS)


if __name__ == "__main__":
    unittest.main()
