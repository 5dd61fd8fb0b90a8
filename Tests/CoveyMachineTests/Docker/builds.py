"""Dockerfiles. They need the builder's image."""

import json
from pathlib import Path

from support import REGISTRY, SOCKET, Case, eventually, inspect, run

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

    def test_pull_fetches_the_base_image_again(self):
        self.write("Dockerfile", "FROM hello-world\n")
        hub = f"docker://{REGISTRY}/library"
        run("docker pull hello-world")
        for builder, newer in (("1", "alpine:3.10"), ("0", "busybox:latest")):
            build = f"env DOCKER_BUILDKIT={builder} docker build -q -t pulled {self.directory}"
            old = inspect("hello-world")["Id"]
            options = "--insecure-policy copy --src-tls-verify=false --dest-tls-verify=false"
            run(f"skopeo {options} {hub}/{newer} {hub}/hello-world:latest")
            run(build)
            self.assertEqual(inspect("hello-world")["Id"], old)
            run(f"{build} --pull")
            self.assertNotEqual(inspect("hello-world")["Id"], old)

    def test_a_build_without_a_network_has_only_loopback(self):
        run("docker pull busybox")
        self.write("Dockerfile", "FROM busybox\nRUN ls /sys/class/net >/seen\n")
        run(f"docker build --network none -t offline {self.directory}")
        self.assertEqual(run("docker run --rm offline cat /seen"), "lo")

    def test_a_rebuild_keeps_the_layers_below_and_depends_on_no_other_image(self):
        def layers(name):
            origin = json.loads(run("covey image inspect -o json", name))["status"]["origin"]
            return [layer["digest"] for layer in origin["layers"]]

        run("docker pull alpine")
        for word in ("one", "two"):
            self.write("Dockerfile", f"FROM alpine\nRUN head -c 17000000 /dev/urandom >/big\nRUN echo {word} >/word\n")
            output = run("sh -c", f"covey build -t {word} {self.directory} 2>&1")
            self.assertEqual("Imported 16" in output, word == "one", output)
        self.assertEqual(layers("two")[:2], [*layers("alpine:latest"), layers("one")[1]])
        superseded = inspect("two")["Id"]
        self.write("Dockerfile", "FROM two\nRUN echo >/third\n")
        run(f"covey build -t two {self.directory}")
        delta = eventually(lambda: max(Path(SOCKET).parent.glob("images/*/root.delta"), default=None))
        eventually(lambda: not delta.with_name("root.ext4").exists())
        self.assertLess(delta.stat().st_size, 1_700_000)
        run("docker rmi alpine one")
        self.assertEqual(run(f"docker run --rm {superseded} cat /word"), "two")
        run(f"docker save -o {self.directory}/two.tar two")
        run("docker rmi two")
        run(f"docker load -i {self.directory}/two.tar")
        run(f"docker tag two {REGISTRY}/two")
        run(f"docker push {REGISTRY}/two")
        run(f"skopeo --insecure-policy copy --src-tls-verify=false docker://{REGISTRY}/two oci:{self.directory}/oci")
        self.assertEqual(run("docker run --rm two sh -c 'cat /word; wc -c </big'"), "two\n17000000")
