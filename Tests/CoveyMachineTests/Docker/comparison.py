"""Covey and dockerd run the same scripts."""

import os
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler

from support import HERE, Case, eventually, run


def setUpModule():
    run("docker pull busybox")


class Comparison(Case):
    def test_covey_gives_the_recorded_output(self):
        self.assertEqual(run(f"{HERE}/options.sh {self.directory}"), (HERE / "options.txt").read_text().strip())

    def test_dockerd_gives_the_recorded_output(self):
        self.write("Dockerfile", "FROM busybox\n")
        # The classic builder leaves its base image in dockerd.
        run(f"docker build {self.directory}", env=os.environ | {"DOCKER_BUILDKIT": "0"})
        self.background("covey port-forward covey-builder 12375:/run/docker.sock")
        dockerd = os.environ | {"DOCKER_HOST": "tcp://127.0.0.1:12375"}
        eventually(lambda: run("docker version", env=dockerd))
        self.assertEqual(run(f"{HERE}/cli.sh", env=dockerd), (HERE / "cli.txt").read_text().strip())
        self.assertEqual(run(f"{HERE}/options.sh /srv", env=dockerd), (HERE / "options.txt").read_text().strip())

    def test_what_the_builders_dockerd_cannot_do(self):
        self.write("file", "unpacked")
        run("docker create --name tiny -m 8m busybox cat /file")
        run("sh -c", f"tar -cJC {self.directory} file | docker cp - tiny:/")
        self.assertEqual(run("docker start -a tiny"), "unpacked")

    def test_a_build_without_layers(self):
        self.write("Dockerfile", "FROM scratch\nLABEL kind=empty\n")
        for kit in "01":
            run(f"docker build -t empty{kit} {self.directory}", env=os.environ | {"DOCKER_BUILDKIT": kit})
            self.assertEqual(run(f"docker run --rm -v /bin/busybox:/echo:ro empty{kit} /echo ran"), "ran")

    def test_host_gateway_opens_the_host_to_that_container_alone(self):
        self.write("index.html", "host")
        server = HTTPServer(("", 18085), lambda *call: SimpleHTTPRequestHandler(*call, directory=self.directory))
        threading.Thread(target=self.enterContext(server).serve_forever).start()
        self.addCleanup(server.shutdown)
        script = "wget -qO- http://host:18085/; echo; grep -w host /etc/hosts"
        page, address, *_ = run("docker run --rm --add-host host:host-gateway busybox sh -c", script).split()
        self.assertEqual(page, "host")
        run(f"docker run --rm busybox nc -w 5 {address} 18085", code=1)
