"""The pages of the manual that build images."""

import os

from support import HERE, Case, add_images, run


def setUpModule():
    add_images("postgres")
    run("covey image tag postgres postgres:17")
    run(f"covey image register python {os.environ['FIXTURES']}/python-pip --init none")


class Manual(Case):
    def follow(self, name, heading):
        page = HERE.parents[2] / "docs" / name
        print(run("python3", HERE.parent / "Manual/follow.py", page, heading, "host=env"))
        self.assertEqual(run("covey ps -aq"), "covey-builder")
        self.assertEqual(run("covey snapshot ls -q") + run("covey volume ls -q"), "")

    def test_tutorial(self):
        self.follow("TUTORIAL.md", "# Tutorial")

    def test_how_to(self):
        self.follow("HOWTO-docker.md", "## Example")

    def test_compose(self):
        self.follow("TUTORIAL-compose.md", "# A Compose project")
