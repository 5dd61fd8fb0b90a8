"""A build's progress and its record of warnings."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from building import plan
from building.progress import Progress
from support import SCRIPTS


class Scratch(unittest.TestCase):
    def setUp(self):
        self.scratch = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def touch(self, path, time):
        path = self.scratch / path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        os.utime(path, (time, time))


class ManifestTests(Scratch):
    def write(self, **variables):
        (self.scratch / "copy").mkdir(exist_ok=True)
        (self.scratch / "Package.swift").write_text('let only = Context.environment["COVEY_ONLY"]\n')
        environment = {"PATH": os.environ["PATH"], "checkout": str(self.scratch), **variables}
        script = f". {SCRIPTS}/cache.sh && write_manifest"
        subprocess.run(["bash", "-c", script], cwd=self.scratch / "copy", env=environment, check=True)
        return self.scratch / "copy/Package.swift"

    def test_the_copy_has_the_values_and_none_of_them_becomes_code(self):
        text = self.write(COVEY_COMMIT='a"/&\\(b)', COVEY_ONLY="covey,covey-guard", COVEY_SEED="1").read_text()
        values = '["COVEY_COMMIT": "a_____b_", "COVEY_ONLY": "covey,covey-guard", ]'
        self.assertEqual(text, f'let only = ({values} as [String: String])["COVEY_ONLY"]\n')

    def test_an_unchanged_copy_keeps_its_time(self):
        self.touch(self.write(COVEY_ONLY="covey"), 1)
        self.assertEqual(self.write(COVEY_ONLY="covey").stat().st_mtime, 1)
        self.assertGreater(self.write(COVEY_ONLY="CoveyNode").stat().st_mtime, 1)


class ProgressTests(Scratch):
    WEIGHTS = (("CLibrary", 20), ("Model", 20), ("Node", 60), ("NodeTests", 500))

    def setUp(self):
        super().setUp()
        commands = [
            (["a.c"], ["release/CLibrary.build/a.c.o"]),
            (["b.c"], ["release/CLibrary.build/b.c.o"]),
            (["Model.swift"], self.outputs("Model")),
            (["Node.swift", "release/Model.swiftmodule"], self.outputs("Node")),
            (["NodeTests.swift", "release/Node.swiftmodule"], self.outputs("NodeTests")),
            (["release/Node.build/f.o", "release/CLibrary.build/a.c.o", "release/CLibrary.build/b.c.o"], ["covey"]),
        ]
        lines = ["targets:", f'  "main": {self.paths(["covey"])}', "commands:"]
        for inputs, outputs in commands:
            lines += ['  "name":', f"    inputs: {self.paths(inputs)}", f"    outputs: {self.paths(outputs)}"]
            lines.append(f'    args: ["-O", "{inputs[0]}"]')
        (self.scratch / "release.yaml").write_text("\n".join(lines))
        for source in ("a.c", "b.c", "Model.swift", "Node.swift"):
            self.touch(source, 1)

    def paths(self, names):
        return json.dumps([str(self.scratch / name) for name in names])

    def outputs(self, module):
        return [f"release/{module}.build/f.o", f"release/{module}.swiftmodule"]

    def compile(self, time, *modules):
        for module in modules:
            for path in (*self.outputs(module), f"release/{module}.build/{module}.dia"):
                self.touch(path, time)

    def start(self, time):
        return Progress(plan.steps(self.scratch / "release.yaml", "main"), dict(self.WEIGHTS), time)

    def test_the_share_follows_the_weights_and_not_the_number_of_steps(self):
        progress = self.start(1000)
        self.assertEqual(progress.describe(1030), " 0 %")
        self.touch("release/CLibrary.build/a.c.o", 1060)
        self.assertEqual(progress.describe(1060), "10 %, about 9 min left")
        self.touch("release/CLibrary.build/b.c.o", 1120)
        self.compile(1240, "Model")
        self.assertEqual(progress.describe(1240), "40 %, about 6 min left")
        self.assertEqual(progress.describe(1420), "70 %, about 3 min left")
        self.assertEqual(progress.describe(9000), "99 %, about 1 min left")
        self.compile(9001, "Node")
        self.assertEqual(progress.describe(9002), "finishing")

    def test_a_rebuild_counts_the_edited_module_and_those_above_it(self):
        self.touch("release/CLibrary.build/a.c.o", 2)
        self.touch("release/CLibrary.build/b.c.o", 2)
        self.compile(2, "Model", "Node")
        self.assertEqual(self.start(1000).describe(1030), "finishing")
        self.touch("Model.swift", 3)
        progress = self.start(1000)
        self.compile(1060, "Model")
        self.assertEqual(progress.describe(1060), "25 %, about 3 min left")

    def test_new_flags_count_until_the_module_is_compiled_with_them(self):
        self.compile(2, "Model", "Node")
        description = self.scratch / "release.yaml"

        def needed():
            return {step.module for step in plan.steps(description, "main") if step.is_needed} - {"CLibrary"}

        self.assertEqual(needed(), set())
        description.write_text(description.read_text().replace('"-O", "Node', '"-Osize", "Node'))
        self.touch("release.yaml", 3)
        self.assertEqual([needed(), needed()], [{"Node"}, {"Node"}])
        self.compile(4, "Node")
        self.assertEqual(needed(), set())


class WarningTests(Scratch):
    # Like a real build, it compiles its source only if that is newer than the object.
    COMPILER = '[ object -nt "$0" ] || { sed "s,^,$0:1:2: ," "$0"; touch object; touch -d @1 "$0"; }'

    def build(self, text=None, strict=""):
        source = self.scratch / "Sources/File.swift"
        if text is not None:
            source.parent.mkdir(exist_ok=True)
            source.write_text(text)
        command = [SCRIPTS / "watch-build", "/checkout", self.scratch, "sh", "-c", self.COMPILER, source]
        environment = os.environ | {"COVEY_STRICT": strict}
        return subprocess.run(command, cwd=self.scratch, env=environment, capture_output=True, text=True, check=False)

    def test_a_warning_passes_a_users_build_and_fails_the_tests_until_it_is_fixed(self):
        warning = "/checkout/Sources/File.swift:1:2: warning: unused\n"
        first = self.build("warning: unused\n")
        self.assertEqual((first.returncode, first.stdout), (0, warning))
        self.assertEqual(self.build().stdout, "")
        for _ in range(2):
            strict = self.build(strict="1")
            self.assertEqual(strict.returncode, 1)
            self.assertIn(f"error: the compiler has warnings about the code:\n{warning}", strict.stdout)
        self.assertEqual(self.build("", strict="1").returncode, 0)

    def test_a_deprecation_does_not_fail_the_tests(self):
        self.assertEqual(self.build("warning: old [#DeprecatedDeclaration]\n", strict="1").returncode, 0)
