"""Runs docker-py's integration tests, except those for Swarm and plugins and those in docker-py.txt.

It is also the pytest plugin that selects them.
"""

import os
import re
import shutil
import sys

import pytest
from support import HERE, Case, clean_up, run

LEFT_OUT = {line.strip() for line in (HERE / "docker-py.txt").read_text().splitlines() if line.startswith(" ")}
MODULES = """
api_build api_client api_container api_exec api_healthcheck api_image api_network api_volume client context_api errors
models_containers models_images models_networks models_resources models_volumes regression
"""


def pytest_collection_modifyitems(items):
    named = {f"{item.path.stem.removesuffix('_test')}.{item.cls.__name__}.{item.name}": item for item in items}
    assert named.keys() >= LEFT_OUT, LEFT_OUT - named.keys()
    items[:] = [item for name, item in named.items() if name not in LEFT_OUT]


@pytest.fixture(autouse=True, scope="class")
def no_leftovers():
    yield
    clean_up()


class DockerPy(Case):
    def test_at_least_225_pass(self):
        for name in ("alpine", "busybox"):
            run("docker pull", name)
        # Some tests give a build less time than the builder's start takes.
        run("docker build", self.write("Dockerfile", "FROM busybox\n").parent)
        # The tests of contexts leave files in their working directory.
        source = f"{os.environ['FIXTURES']}/docker-py"
        copy = shutil.copytree(source, self.directory / "source", ignore=shutil.ignore_patterns("contexts"))
        output = run(
            f"{sys.executable} -m pytest -q --tb=short --timeout=300 -p no:cacheprovider -p docker_py",
            *(f"tests/integration/{name}_test.py" for name in MODULES.split()),
            cwd=copy,
            env=os.environ | {"DOCKER_TEST_API_VERSION": "1.44", "HOME": str(self.directory)},
            timeout=1700,
        )
        print(output.splitlines()[-1])
        self.assertGreaterEqual(int(re.search(r"(\d+) passed", output)[1]), 225)
