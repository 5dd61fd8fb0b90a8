"""harbor and Inspect as they come. FRAMEWORKS has their Python and the tree of their image."""

import json
import os

from support import HERE, Case, run

FRAMEWORKS = os.environ["FRAMEWORKS"]
PYTHON = f"{FRAMEWORKS}/conda/bin/python -I -B"
OFFLINE = {"HARBOR_TELEMETRY": "off", "LITELLM_LOCAL_MODEL_COST_MAP": "True"}

TASK = {
    "instruction.md": "Write twice the number in /app/number to /app/answer.\n",
    "task.toml": """
        schema_version = "1.4"
        [verifier]
        timeout_sec = 300.0
        [agent]
        timeout_sec = 300.0
        [environment]
        build_timeout_sec = 900.0
        cpus = 1
        memory_mb = 256
    """,
    "environment/Dockerfile": "FROM toolbox\nWORKDIR /app\nRUN echo 21 >number\n",
    "solution/solve.sh": "#!/bin/bash\necho $(($(cat number) * 2)) >answer\n",
    "tests/test.sh": "#!/bin/bash\ngrep -cx 42 /app/answer >/logs/verifier/reward.txt\n",
}
COMPOSE = """
services:
  default:
    image: toolbox
    x-local: true
    command: tail -f /dev/null
    init: true
    network_mode: none
    stop_grace_period: 1s
"""
# Root reads and writes a file whatever its mode.
NOT_FOR_ROOT = {
    "test_read_file_not_allowed",
    "test_write_binary_file_without_permissions",
    "test_write_text_file_without_permissions",
}


def setUpModule():
    run(f"covey image register toolbox {FRAMEWORKS}/toolbox --init none")


def count_vms():
    return len(run("covey ps -aq").split())


class Harbor(Case):
    def setUp(self):
        super().setUp()
        for name, text in TASK.items():
            self.write(f"task/{name}", text)

    def passes(self, api, trials=1, **variables):
        job = f"{api}-{trials}"
        line = f"run -p task -a oracle -e {api} -k {trials} -n {trials} -o jobs --job-name {job} --yes --quiet"
        harbor = f"{PYTHON} -c 'from harbor.cli.main import app; app()'"
        run(f"{harbor} {line}", cwd=self.directory, env=os.environ | OFFLINE | variables, timeout=1200)
        results = [json.loads(path.read_text()) for path in self.directory.glob(f"jobs/{job}/*/result.json")]
        self.assertEqual([result["exception_info"] for result in results], [None] * trials)
        self.assertEqual([result["verifier_result"]["rewards"] for result in results], [{"reward": 1}] * trials)

    def test_docker(self):
        self.passes("docker")

    def test_e2b_also_at_the_quota(self):
        variables = json.loads(run("covey e2b env --no-build -o json"))
        self.passes("e2b", **variables)
        self.addCleanup(run, "covey quota set default --vms none")
        run(f"covey quota set default --vms {count_vms() + 1}")
        self.passes("e2b", trials=3, **variables)


class Inspect(Case):
    def test_its_own_checks(self):
        result = self.directory / "result.json"
        compose = self.write("compose.yaml", COMPOSE)
        run(f"{PYTHON} {HERE}/inspect_checks.py {compose} {result}", cwd=self.directory, timeout=1500)
        outcomes = json.loads(result.read_text())
        self.assertEqual(len(outcomes), 50)
        failed = {name: error for name, error in outcomes.items() if error}
        self.assertEqual(set(failed), NOT_FOR_ROOT, "\n".join(failed.values()))
        for error in failed.values():
            self.assertIn("no exception was raised", error)
