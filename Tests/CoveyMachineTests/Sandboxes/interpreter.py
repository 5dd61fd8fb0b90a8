"""The code interpreter's methods on a Jupyter kernel, sync and async."""

import base64
import io
import zipfile

import e2b
import e2b_code_interpreter as sdk
from support import Blocking, Case, uncalled

CHARTS = """
import matplotlib.pyplot as plt, pandas
_, (a, b, c, d, e, f) = plt.subplots(1, 6)
a.plot([1, 2], [3, 4], label="up"); a.set_xlabel("Time (s)")
b.bar(["x", "y"], [5, 6]); c.pie([1, 3], labels=["p", "q"]); d.scatter([7], [8])
e.boxplot([1, 2, 3, 4, 99]); f.plot(pandas.to_datetime(["2020-01-02", "2020-01-03"]), ["low", "high"])
plt.show()
pandas.DataFrame({"n": [1, None]})
"""


class Sync(Case):
    api = Blocking(sdk.Sandbox)

    def test_cells(self):
        box = self.keep(self.api.create(timeout=1800, envs={"KIND": "outer"}, request_timeout=300))
        first = box.run_code("import os; x = 20; print(os.environ['KIND'])", envs={"KIND": "it's"})
        self.assertEqual(("".join(first.logs.stdout), first.execution_count), ("it's\n", 1))
        self.assertEqual(box.run_code("os.environ['KIND']").text, "outer")
        self.assertEqual(box.run_code("1 / 0").error.name, "ZeroDivisionError")
        self.refused(e2b.TimeoutException, "", box.run_code, "while True: pass", timeout=3)
        self.refused(e2b.SandboxException, "cobol", box.run_code, "1", language="cobol")
        self.assertEqual(box.commands.list(), [])

        picture, table = box.run_code(CHARTS).results
        self.assertEqual(base64.b64decode(picture.png)[1:4], b"PNG")
        line, bar, pie, dots, spread, dates = picture.chart.elements
        self.assertEqual((line.x_unit, line.elements[0].points), ("s", [(1, 3), (2, 4)]))
        self.assertEqual([(one.label, one.value) for one in bar.elements], [("x", 5), ("y", 6)])
        self.assertEqual((pie.elements[0].angle, dots.elements[0].points), (90, [(7, 8)]))
        self.assertEqual([(one.min, one.median, one.max, one.outliers) for one in spread.elements], [(1, 3, 4, [99])])
        self.assertEqual(dates.elements[0].points[1], ("2020-01-03T00:00:00+00:00", "high"))
        self.assertEqual(table.data, {"n": [1, None]})

        self.assertEqual(self.keep(box.fork()[0]).run_code("x += 1; x").text, "21")
        box.pause()
        self.assertEqual(box.connect(timeout=1800).run_code("x").text, "20")

        context = box.create_code_context(cwd="/tmp")
        self.assertEqual(box.run_code("import os; os.getcwd(), 'x' in dir()", context=context).text, "('/tmp', False)")
        box.restart_code_context(context)
        self.assertEqual(box.run_code("os", context=context).error.name, "NameError")
        box.remove_code_context(context)
        self.assertEqual([one.cwd for one in box.list_code_contexts()], ["/home/user"])
        self.refused(e2b.NotFoundException, context.id, box.run_code, "1", context=context)
        self.assertEqual(box.run_code("os._exit(1)").error.name, "KernelDied")
        self.assertEqual(box.run_code("6 * 7").text, "42")
        self.assertEqual(uncalled(self.api.target) - set(dir(e2b.Sandbox)), set())

    def test_a_template_without_jupyter(self):
        self.refused(e2b.SandboxException, "ipykernel", self.keep(self.api.create("base")).run_code, "1")


class Async(Sync):
    api = Blocking(sdk.AsyncSandbox)


def wheel():
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as files:
        files.writestr("tiny.py", "def main(): print('tiny')")
        files.writestr("tiny-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1\n")
        files.writestr("tiny-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        files.writestr("tiny-1.dist-info/entry_points.txt", "[console_scripts]\ntiny = tiny:main\n")
        files.writestr("tiny-1.dist-info/RECORD", "")
    return archive.getvalue()


class WarmKernel(Case):
    def test_variables_packages_and_a_cell_that_ignores_its_interrupt(self):
        source = self.keep(sdk.Sandbox.create(timeout=1800, request_timeout=300))
        source.run_code("import os")
        self.addCleanup(sdk.Sandbox.delete_snapshot, source.create_snapshot("warm").snapshot_id)
        box = self.keep(sdk.Sandbox.create("warm", timeout=1800, envs={"JOB": "abc"}))
        identity = "import os; os.environ['JOB'] + os.environ['E2B_SANDBOX_ID']"
        self.assertEqual(box.run_code(identity).text, "abc" + box.sandbox_id)
        box.run_code("os.environ['JOB'] = 'own'")
        self.assertEqual(box.run_code(identity).text, "own" + box.sandbox_id)

        box.files.write("tiny-1-py3-none-any.whl", wheel())
        box.run_code("!pip install --no-index ./tiny-1-py3-none-any.whl", timeout=1200)
        self.assertEqual("".join(box.run_code("import tiny; tiny.main()\n!tiny").logs.stdout).split(), ["tiny"] * 2)

        stubborn = "import time\nwhile True:\n    try: time.sleep(60)\n    except: pass"
        self.refused(e2b.TimeoutException, "", box.run_code, stubborn, timeout=8)
        after = box.run_code(identity)
        self.assertEqual(after.text, "abc" + box.sandbox_id)
        self.assertIn("restarted", after.logs.stderr[0])
