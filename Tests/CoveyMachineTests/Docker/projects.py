"""Compose and Testcontainers, with PostgreSQL, nginx, Redis and Python."""

import os
import shutil
import sys

from support import HERE, Case, add_images, eventually, fetch, run

FIXTURES = os.environ["FIXTURES"]
SESSION = """
import os
import pg8000.native
from testcontainers.community.postgres import PostgresContainer
from testcontainers.community.redis import RedisContainer

with PostgresContainer("postgres", username="postgres", dbname="postgres") as postgres:
    connection = pg8000.native.Connection("postgres", "127.0.0.1", port=postgres.get_exposed_port(5432), password="test")
    print(connection.run("select 6 * 7"))
redis = RedisContainer("redis", password="test").start().get_client()
print(redis.incrby("answer", 42), flush=True)
os._exit(0)
"""


def setUpModule():
    add_images("postgres", "nginx", "redis", "python")


class Projects(Case):
    def test_compose_2_and_5_side_by_side(self):
        shutil.copytree(HERE / "shop", self.directory, dirs_exist_ok=True)
        file = self.directory / "compose.yaml"
        # Compose 5 needs a newer buildx than Debian's, or none.
        five = f"env DOCKER_CONFIG={self.directory}/none {FIXTURES}/conda/bin/docker-compose"
        copies = {"two": f"docker compose -f {file} -p two", "five": f"{five} -f {file} -p five"}

        def up(compose, options, item):
            run(f"{compose} up -d --wait {options}")
            return eventually(lambda: fetch(run(f"{compose} port web 80").split(":")[1], f"/{item}"))

        for name, compose in copies.items():
            self.assertEqual(up(compose, "--build", name), f"items: {name}")
        run("docker exec two-web-1 getent hosts db", code=2)
        source = self.directory / "app/app.py"
        source.write_text(source.read_text().replace('"items"', '"goods"'))
        for name, compose in copies.items():
            self.assertEqual(up(compose, "--build", "a"), f"goods: a {name}")

        run("covey fork two-db-1")
        emptied = run("docker exec two-db-1-1 psql -U postgres -c", "delete from items")
        self.assertEqual(emptied, "DELETE 2")
        run("docker rm -fv two-db-1-1")

        job = self.write("job.yaml", "services: {job: {image: python, command: sh -c 'exit 3'}}")
        for name, compose in copies.items():
            run(f"{compose} down")
            self.assertEqual(up(compose, "", "b"), f"goods: a b {name}")
            run(f"{compose} -f {job} up --exit-code-from job job", code=3)
            run(f"{compose} -f {job} down -v")
        self.assertEqual(run("docker ps -aq") + run("docker volume ls -q"), "")

    def test_testcontainers_and_their_reaper(self):
        run("docker create --name draft python python3 /reaper.py")
        run(f"docker cp {HERE}/reaper.py draft:/")
        run("docker commit draft reaper")
        run("docker rm draft")
        settings = {
            "RYUK_CONTAINER_IMAGE": "reaper",
            "TC_HOST": "127.0.0.1",
            "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
        }
        self.assertEqual(run(f"{sys.executable} -c", SESSION, env=os.environ | settings), "[[42]]\n42")
        eventually(lambda: not run("docker ps -aq") + run("docker volume ls -q"))
