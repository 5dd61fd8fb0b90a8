"""Containers as VMs: what cli.sh cannot compare with dockerd."""

import json
import os
import socket

from support import HERE, REGISTRY, SOCKET, Case, diagnose, eventually, fetch, inspect, run


def setUpModule():
    run("docker pull busybox")


class Daily(Case):
    def test_cli_behaves_as_on_dockerd(self):
        self.assertEqual(run(f"{HERE}/cli.sh"), (HERE / "cli.txt").read_text().strip())

    def test_compose_replaces_a_container_and_keeps_its_port_and_data(self):
        self.write("token", "first")
        service = {
            "image": "busybox",
            "command": ["sh", "-c", "echo $$WORD >>/srv/index.html; echo $$WORD >>/tmp/log; exec httpd -f -h /srv"],
            "environment": ["WORD"],
            "ports": ["18081:80"],
            "volumes": ["data:/srv", "/tmp"],
            "secrets": ["token"],
        }
        project = {"services": {"web": service}, "volumes": {"data": {}}, "secrets": {"token": {"file": "token"}}}
        compose = f"docker compose -p site -f {self.write('compose.yaml', json.dumps(project))}"
        for word in ("one", "two"):
            run(f"{compose} up -d --wait", env=os.environ | {"WORD": word})
            page = eventually(lambda: fetch(18081))
        self.assertEqual(page, "one\ntwo")
        self.assertEqual(run(f"{compose} exec web cat /tmp/log /run/secrets/token"), "one\ntwo\nfirst")
        self.assertIn("Read-only", run(f"{compose} exec web touch /run/secrets/token", code=1))
        self.assertEqual(run("docker run --rm -v site_data:/data:ro busybox cat /data/index.html"), page)
        run(f"{compose} down -v")
        self.assertEqual(run("docker ps -aq") + run("docker volume ls -qf name=site_"), "")

    def test_a_fork_has_its_own_volumes(self):
        run("docker run -d --name db --read-only --privileged -m 256m -v rows:/data -p 80 busybox httpd -f -h /data")
        run("docker exec db sh -c 'echo synced >/data/a; sync; echo cached >/data/b'")
        run("covey fork db --count 2")
        for name in ("db", "db-1", "db-2"):
            run("docker exec", name, "sh", "-c", "hostname >>/data/a; sync")
        for name in ("db", "db-1", "db-2"):
            seen = run("docker exec", name, "sh", "-c", "echo 3 >/proc/sys/vm/drop_caches; cat /data/a /data/b")
            self.assertEqual(seen.split(), ["synced", name, "cached"])
        self.assertEqual(eventually(lambda: fetch(run("docker port db 80").split(":")[1], "/b")), "cached")
        run("docker rm -fv db db-1 db-2")
        self.assertEqual(run("covey volume ls -q"), "rows")

    def test_a_mounted_socket_gives_no_right_over_the_host(self):
        shares = "-v /var/run/docker.sock:/var/run/docker.sock -v /usr:/usr:ro"
        run(f"docker run -d --name inside {shares} busybox /bin/sleep 600")
        loader = "/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"

        def create(host):
            body = json.dumps({"Image": "busybox", "HostConfig": host})
            curl = "/usr/bin/curl -s -w %{http_code} -o /dev/null --unix-socket /var/run/docker.sock"
            return run(f"docker exec inside {loader} {curl} http://docker/containers/create -d", body)

        self.assertEqual(create({}), "201")
        self.assertEqual(create({"Binds": [f"{self.directory}/new:/host"]}), "403")
        self.assertEqual(create({"PortBindings": {"80/tcp": [{"HostPort": "22"}]}}), "403")
        self.assertEqual(list(self.directory.iterdir()), [])

    def test_a_client_that_vanishes_leaves_no_process(self):
        run("docker run -d --name box busybox sleep 600")
        client = self.background("docker exec box sh -c 'echo up; exec sleep 555'")
        self.assertEqual(client.stdout.readline(), "up\n")
        eventually(lambda: "sleep 555" in run("docker top box"))
        client.kill()
        eventually(lambda: "sleep 555" not in run("docker top box"))

    def test_bad_requests(self):
        self.assertEqual(os.stat(SOCKET).st_mode & 0o777, 0o660)
        self.assertEqual(run("covey docker env"), f"export DOCKER_HOST='unix://{SOCKET}'")
        self.assertIn("publish ports with -p", run("docker run --network host busybox", code=125))
        self.assertIn("covey cluster", run("docker service ls", code=1))
        self.assertIn("out of range", run("docker create -m 9000g -v left:/a -v /b busybox", code=1))
        self.assertEqual(run("covey volume ls -q"), "")
        for body, length, status in ((b"[" * 9999, 9999, 400), (b'{"Image": 1}', 12, 400), (b"", 3 << 20, 413)):
            with socket.socket(socket.AF_UNIX) as client:
                client.settimeout(60)
                client.connect(SOCKET)
                client.sendall(
                    b"POST /containers/create HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (length, body)
                )
                self.assertEqual(int(client.recv(99).split()[1]), status)

    def test_check_lists_what_would_be_refused(self):
        services = {
            "a": {"image": "x", "network_mode": "host", "volumes": ["/sys:/sys", "data:/d"], "cpu_shares": 2},
            "b": {"image": "x", "devices": ["/dev/dri:/dev/dri"], "volumes": ["data:/d"], "dns": ["10.0.0.1"]},
        }
        file = self.write("compose.yaml", json.dumps({"name": "p", "services": services, "volumes": {"data": {}}}))
        rows = run("sh -c", f"covey docker check {file}; echo exit $?").splitlines()[1:]
        expected = {"a": "differs", "a.cpu_shares": "differs", "b": "differs", "exit": "1"}
        expected |= dict.fromkeys(["a.network_mode", "a.volumes", "b.devices"], "refused")
        self.assertEqual(dict(row.removeprefix("services.").split()[:2] for row in rows), expected)
        self.assertEqual(run("covey ps -aq") + run("covey volume ls -q"), "")

    def test_prunes_leave_what_covey_created(self):
        run("covey vm create --name own --no-start busybox:latest")
        run("covey volume create own --size 16M")
        run("covey network create own")
        # A restored copy of a volume has this label.
        run("covey volume create copy --size 16M --label covey.anonymous=")
        run("docker system prune -f --volumes")
        run("docker volume prune -af")
        for kind in ("vm", "volume", "network"):
            run(f"covey {kind} rm own")
        run("covey volume rm copy")

    def test_coveys_own_options(self):
        file = self.write("file", "host\n")
        options = f"--name Own_1 --cpus 1.5 -p 80 --volume /data --share {file}:/etc/file"
        run(f"covey run -d --rm {options} busybox -- sh -c 'echo guest >>/etc/file; echo up; exec httpd -f -h /etc'")
        spec = json.loads(run("covey vm inspect Own_1 -o json"))["spec"]
        self.assertEqual((spec["cpus"], spec["cpuLimit"]), (2, "1.5"))
        try:
            body = eventually(lambda: fetch(spec["ports"][0].split(":")[0], "/file"))
        except OSError as error:
            raise AssertionError(f"{error}\n{diagnose('Own_1')}") from None
        self.assertEqual(body, "host\nguest")
        self.assertEqual(file.read_text(), "host\nguest\n")
        # Even the guest's root finds none of the file's siblings.
        listing = run("covey exec Own_1 -- sh -c 'mount -t virtiofs covey-share-0 /mnt; ls -A /mnt'")
        self.assertEqual(listing, ".covey-shared-file")
        self.assertRegex(eventually(lambda: run("covey logs -t Own_1")), r"^\d{4}-\S+Z up$")
        run("covey stop Own_1")
        eventually(lambda: not run("covey volume ls -q"))
        # Covey's own busybox has no layers.
        run(f"covey image push --plain-http busybox {REGISTRY}/team/own:1")
        self.assertEqual(run(f"docker run --rm {REGISTRY}/team/own:1 echo pushed"), "pushed")
        run(f"covey image tag --force busybox:latest {REGISTRY}/team/own:1")
        run(f"docker push {REGISTRY}/team/own:1")
        manifest = json.loads(run(f"skopeo inspect --raw --tls-verify=false docker://{REGISTRY}/team/own:1"))
        self.assertEqual(manifest["config"]["digest"], inspect("busybox")["Id"])
