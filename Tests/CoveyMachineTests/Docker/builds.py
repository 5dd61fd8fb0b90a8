"""Dockerfiles, and the comparison with dockerd. They need the builder's image."""

import json
import os

from support import HERE, Case, eventually, inspect, run

DOCKERFILE = """
FROM base AS first
ARG WORD=default
COPY . /context
RUN --mount=type=secret,id=token --mount=type=cache,target=/cache <<END
echo $WORD >>/cache/words
cat /cache/words >/words
wc -c </run/secrets/token >>/words
END
FROM example.test/team/base AS last
COPY --from=first /words /
CMD ["cat", "/words"]
"""


class Builds(Case):
    def test_covey_build(self):
        run("covey run --rm busybox true")
        run("covey image tag --force busybox base")
        run("covey image tag --force busybox example.test/team/base")
        for name, text in {
            "Dockerfile": DOCKERFILE,
            ".dockerignore": "*.log\n[t]oken\n",
            "a.log": "",
            "token": "12345",
        }.items():
            self.write(name, text)
        build = f"covey build --secret id=token,src={self.directory}/token {self.directory}"
        self.assertEqual(run(f"{build} -t stage --target first"), "stage:latest")
        self.assertEqual(run("covey run --rm stage ls /context"), "Dockerfile")
        run(f"{build} -t app --build-arg WORD=second")
        self.assertEqual(run("covey run --rm app").split(), ["default", "second", "5"])
        before = inspect("app")["Id"]
        self.write("Dockerfile", "FROM app\nRUN echo $((6 * 7)) reasons; false\n")
        self.assertIn("42 reasons", run(f"{build} -q -t app", code=1))
        self.assertEqual(inspect("app")["Id"], before)
        self.assertEqual(run("covey exec covey-builder find /run /var/tmp -maxdepth 1 -name build-*"), "")
        self.assertEqual(
            json.loads(run("covey vm inspect covey-builder -o json"))["spec"]["idleStopMilliseconds"], 900000
        )

        # buildx waits for a builder that has stopped, and FROM follows a tag that has moved.
        run("covey stop covey-builder")
        run("docker tag stage app")
        self.write("Dockerfile", "FROM app\nRUN ls /context >/seen\n")
        run(f"docker build -t next {self.directory}")
        self.assertEqual(run("covey run --rm next cat /seen"), "Dockerfile")

    def test_dockerd_gives_the_recorded_output(self):
        run("docker pull busybox")
        self.write("Dockerfile", "FROM busybox\n")
        # The classic builder leaves its base image in dockerd.
        run(f"docker build {self.directory}", env=os.environ | {"DOCKER_BUILDKIT": "0"})
        self.background("covey port-forward covey-builder 12375:/run/docker.sock")
        dockerd = os.environ | {"DOCKER_HOST": "tcp://127.0.0.1:12375"}
        eventually(lambda: run("docker version", env=dockerd))
        self.assertEqual(run(f"{HERE}/cli.sh", env=dockerd), (HERE / "cli.txt").read_text().strip())
