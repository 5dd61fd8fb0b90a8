"""The scenarios of LongStackBackupTests. SOFTWARE has PostgreSQL, DOCKER Docker's clients, and FIXTURES the builder."""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import unittest
from pathlib import Path

import hosts
from hosts import DIRECTORY, covey, eventually, read, run, script

DATA = "/var/lib/postgresql/data"
STORE = "s3:http://192.0.2.100:9000/backups"
PASSWORD = "only-for-this-test"
ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/bin:/usr/lib/postgresql/15/bin", "PGDATA": f"{DATA}/db"}
# It fails unless the database is up first.
APPLICATION = "nc -w 5 db.vm 5432 </dev/null && exec httpd -f -p 8080 -h /app"
PROXY = "sed -i 's|root /site;|location / { proxy_pass http://app.vm:8080; }|' /etc/nginx/nginx.conf; exec nginx"


class Cluster(unittest.TestCase):
    """Three nodes, and S3 beside them."""

    def setUp(self):
        self.on = "a"
        moto = [hosts.CHECKOUT / ".build/backups/bin/moto_server", "-H", "192.0.2.100", "-p", "9000"]
        server = subprocess.Popen(script("in", "switch", *moto), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        hosts.form()
        (DIRECTORY / "key").write_text("the-key-of-the-store")
        (DIRECTORY / "s3.env").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n")
        (DIRECTORY / "db-password").write_text(PASSWORD)
        eventually(lambda: hosts.shell("a", "exec 3</dev/tcp/192.0.2.100/9000") == "")
        covey(f"backup store add offsite {STORE} --password-file {DIRECTORY}/key --credentials-file {DIRECTORY}/s3.env")

    def apply(self, text, options=""):
        (DIRECTORY / "stack.yaml").write_text(text)
        return covey(f"apply {options} -f {DIRECTORY}/stack.yaml", self.on).stdout


class Loss:
    """Loses all three nodes. A subclass says how the stack `shop` is created."""

    database = "db"

    def shell(self, text):
        variables = {"COVEY_HOST": f"unix:{DIRECTORY}/{self.on}/covey.sock", "STORE": STORE}
        variables["PATH"] = f"{Path(os.environ['COVEY']).parent}:{os.environ['PATH']}"
        print(f"{self.on}$ {text}", flush=True)
        done = run(["env", "-C", DIRECTORY, *(f"{k}={v}" for k, v in variables.items()), "bash", "-ec", text])
        print(done.stderr + done.stdout, end="", flush=True)

    def follow_runbook(self, earlier):
        page = (hosts.CHECKOUT / "docs/RUNBOOK.md").read_text().partition("## All nodes are lost")[2]
        lines = re.search(r"```sh\n(.*?)```", page, re.DOTALL)[1].splitlines()
        for line in lines:
            if ("# earlier" in line) == earlier:
                self.shell(line)

    def query(self, sql):
        """Over TCP, which needs the password."""
        line = f'PGPASSWORD=$(cat /run/secrets/password) psql -h db.vm -U postgres -tAc "{sql}"'
        return run(hosts.covey_command(f"exec {self.database} -- sh -c {shlex.quote(line)}", self.on)).stdout.strip()

    def page(self):
        return hosts.shell(self.on, "curl -fsS -m 20 --noproxy '*' http://127.0.0.1:8000/").strip()

    def backups(self):
        return read("backup ls --stack shop", self.on)["items"]

    def build_images(self):
        covey(f"image register -q pg {os.environ['SOFTWARE']} --init none")
        covey(f"image register -q covey-builder {os.environ['FIXTURES']}/builder --init none")
        hosts.add_image("proxy", PROXY)
        context = DIRECTORY / "app"
        context.mkdir()
        (context / "index.html").write_text("built here")
        (context / "Dockerfile").write_text(
            f'FROM proxy\nCOPY index.html /app/\nSTOPSIGNAL SIGKILL\nCMD ["sh", "-c", "{APPLICATION}"]\n'
        )
        covey(f"build -q -t shop-app {context}")

    def lose_all_nodes(self):
        for node in "abc":
            run(script("off", node))
        for line in sorted(Path("/proc/self/mountinfo").read_text().splitlines(), reverse=True):
            if line.split()[4].startswith(f"{DIRECTORY}/"):
                run(["umount", "-l", line.split()[4]])
        for node in "abc":
            shutil.rmtree(DIRECTORY / node)
        self.on = "c"
        run(script("start", self.on))
        eventually(lambda: read("vm ls", self.on)["items"] == [])

    def test(self):
        self.build_images()
        self.shell("covey secret create db-password <db-password")
        self.create()
        self.assertGreater(len({vm["status"]["node"] for vm in read("vm ls")["items"] if self.is_member(vm)}), 1)
        eventually(lambda: self.query("create table t (n serial primary key)"))
        load = "yes 'insert into t default values; select pg_sleep(0.02);' | psql -qU postgres >/dev/null"
        covey(f"exec -d {self.database} -- sh -c {shlex.quote(load)}")
        eventually(lambda: int(self.query("select count(*) from t")) > 100)
        eventually(lambda: self.page() == "built here")
        covey(f"exec {self.database} -- sh -c 'echo on the root disk >/mark'")
        committed = int(self.query("select max(n) from t"))
        self.follow_runbook(earlier=True)
        eventually(self.backups)
        (first,) = self.backups()
        covey(f"backup verify {first['id']}")
        self.lose_all_nodes()

        self.follow_runbook(earlier=False)
        self.assertEqual(int(self.query(f"select count(*) from t where n <= {committed}")), committed)
        self.assertEqual(covey(f"exec {self.database} cat /mark", self.on).stdout, "on the root disk\n")
        eventually(lambda: self.page() == "built here")
        eventually(lambda: len(self.backups()) == 2)
        second = self.backups()[1]
        self.assertEqual((second["scheduled"], second["stack"]["lineage"]["parent"]), (True, first["id"]))
        self.expect_unchanged_by_its_file()
        self.assertNotIn(PASSWORD, covey(f"backup inspect {first['id']}", self.on).stdout)
        covey("doctor --leaks", self.on)

    def is_member(self, vm):
        return "builder" not in vm["metadata"]["name"]


class Stack(Loss, Cluster):
    file = f"""stack: shop
networks:
  back: {{}}
volumes:
  data: {{ size: 1G }}
machines:
  db:
    image: pg
    command: [sh, -c, "POSTGRES_PASSWORD=$(cat /run/secrets/password) exec postgres-entrypoint.sh postgres"]
    env: {ENVIRONMENT}
    secretFiles: [/run/secrets/password=db-password]
    volumes: ["data:{DATA}"]
    networks: [back]
    ready: tcp:5432
    stopSignal: SIGINT
    onPartition: stop
    replicate: 1m
  app:
    image: shop-app
    networks: [back]
    ready: tcp:8080
    after: [db]
services:
  web:
    image: proxy
    replicas: 2
    minReady: 1s
    networks: [back]
    clusterPorts: ["8000:80"]
    ready: http:80/
    after: [app]
"""

    def create(self):
        self.apply(self.file)

    def expect_unchanged_by_its_file(self):
        self.assertEqual({line.split()[0] for line in self.apply(self.file).splitlines()[1:]}, {"keep"})
        # The built image is back too, and a restored root disk can be forked.
        covey("fork app --name app-fork", self.on)
        self.apply(self.file.replace("ready: tcp:8080", "ready: tcp:8080\n    workdir: /app"), "--replace")
        eventually(lambda: self.page() == "built here")


class Compose(Loss, Cluster):
    database = "shop-db-1"
    file = f"""name: shop
services:
  db:
    image: pg
    command: [postgres-entrypoint.sh, postgres]
    environment: {ENVIRONMENT | {"POSTGRES_PASSWORD": PASSWORD}}
    volumes: ["data:{DATA}"]
    stop_signal: SIGINT
    healthcheck: {{ test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, retries: 100 }}
  app:
    image: shop-app
    depends_on: {{ db: {{ condition: service_healthy }} }}
  web:
    image: proxy
    ports: ["127.0.0.1:8000:80"]
    depends_on: [app]
    volumes: ["cache:/cache"]
  log:
    image: proxy
    command: [sh, -c, "trap exit QUIT; while sleep 1; do date >>/cache/log; done"]
    volumes: ["cache:/cache"]
volumes:
  data:
  cache:
"""

    def compose(self, *words):
        docker = [f"{os.environ['DOCKER']}/bin/docker", "--config", DIRECTORY / "docker"]
        address = f"unix://{DIRECTORY}/{self.on}/covey-docker.sock"
        done = run([*docker, "-H", address, "compose", "-f", DIRECTORY / "compose.yaml", *words])
        print(done.stderr, end="", flush=True)
        return done.stdout

    def create(self):
        (DIRECTORY / "docker").mkdir()
        (DIRECTORY / "docker/cli-plugins").symlink_to(f"{os.environ['DOCKER']}/libexec/docker/cli-plugins")
        (DIRECTORY / "compose.yaml").write_text(self.file)
        self.compose("up", "-d")
        covey("vm set shop-db-1 --secret-file /run/secrets/password=db-password")
        covey("vm migrate shop-app-1 --to b")

    def expect_unchanged_by_its_file(self):
        before = sorted(self.compose("ps", "-q").split())
        self.compose("up", "-d")
        self.assertEqual(sorted(self.compose("ps", "-q").split()), before)
        self.assertEqual(len(before), 4)
        # Two containers have shared this volume, and so their kernel.
        count = "exec shop-web-1 -- wc -l /cache/log"
        lines = int(covey(count, self.on).stdout.split()[0])
        eventually(lambda: int(covey(count, self.on).stdout.split()[0]) > lines > 1)


class Instant(Cluster):
    """Each VM stores the number that it gets, and only then sends the next one."""

    turn = "while read n; do echo $n >>/data/sequence; sync; echo $((n + 1)); done"

    def member(self, name, node, begin, connect):
        program = (
            "if [ -e /data/sequence ]; then exec sleep 9999; fi; "
            f"echo '#!/bin/sh\n{begin}{self.turn}' >/turn; chmod +x /turn; {connect} -e /turn"
        )
        return {"image": "busybox", "node": node, "volumes": [f"{name}:/data"], "args": ["sh", "-c", program]}

    def last(self, name):
        return int(covey(f"exec {name} -- tail -n 1 /data/sequence").stdout)

    def test(self):
        for name, node in (("ping", "a"), ("pong", "b")):
            covey(f"volume create {name} --size 64M --node {node}")
        pong = self.member("pong", "b", "", "nc -l -p 7000")
        ping = self.member("ping", "a", "echo 1; ", "sleep 2; nc pong.vm 7000") | {"after": ["pong"]}
        self.apply(json.dumps({"stack": "turns", "machines": {"pong": pong, "ping": ping}}))
        eventually(lambda: self.last("ping") > 20)
        seen = []
        for round_ in range(5):
            before = self.last("ping")
            backup = covey("backup create --stack turns").stdout.strip()
            covey(f"backup restore {backup} --as r{round_}")
            numbers = [self.last(f"r{round_}-{name}") for name in ("ping", "pong")]
            self.assertEqual(abs(numbers[0] - numbers[1]), 1, numbers)
            self.assertGreaterEqual(numbers[0], before - 2)
            covey(f"rm -f r{round_}-ping r{round_}-pong")
            seen.append(numbers[0])
        # Their connection has outlasted each pause.
        self.assertEqual(seen, sorted(set(seen)))


class Killed(Cluster):
    """Kills the daemon that was asked, while the other two nodes keep running."""

    file = """stack: shop
networks:
  back: {}
volumes:
  data: { size: 64M }
machines:
  files:
    image: site
    command: [sh, -c, "trap '' TERM QUIT; httpd -p 8080 -h /data; sleep 9999"]
    stopTimeout: 8s
    volumes: ["data:/data"]
    networks: [back]
services:
  web: { image: site, minReady: 1s, networks: [back], ready: "http:80/", after: [files] }
"""

    def restart(self, number):
        pid = int((DIRECTORY / "a.pid").read_text())
        os.kill(pid, number)
        eventually(lambda: "covey" not in run(["ps", "-o", "args=", "-p", str(pid)], None).stdout.split("[")[0])
        run(script("start", "a"))
        hosts.await_nodes()

    def remove(self):
        covey("service rm web")
        covey("rm -f files")
        for line in ("volume rm data", "network rm back", "image rm site", "kernel rm old"):
            covey(line)

    def expect_whole(self):
        self.assertEqual(covey("exec files cat /data/mark /mark").stdout, "volume\nroot\n")
        self.assertEqual({line.split()[0] for line in self.apply(self.file).splitlines()[1:]}, {"keep"})

    def test_restore(self):
        hosts.add_image("site")
        self.apply(self.file)
        covey("exec files -- sh -c 'echo volume >/data/mark; echo root >/mark; sync'")
        covey("backup create --stack shop")
        self.remove()
        restore = "backup restore --stack shop"
        stages = [line for line in covey(restore).stderr.splitlines() if not line.startswith("note:")]
        self.assertGreaterEqual(len(stages), 5, stages)
        for stage in stages:
            self.remove()
            with subprocess.Popen(hosts.covey_command(restore), stderr=subprocess.PIPE, text=True) as command:
                self.assertIn(f"{stage}\n", command.stderr)
                print(f"killing the daemon at: {stage}", flush=True)
                self.restart(signal.SIGKILL)
                command.communicate(timeout=300)
            self.assertNotEqual(command.returncode, 0)
            covey(restore)
            self.expect_whole()
        eventually(lambda: covey("doctor --leaks"))

    def test_replacement(self):
        hosts.add_image("site")
        self.apply(self.file)
        covey("exec files -- sh -c 'echo volume >/data/mark'")
        covey("vm set files --label by=hand")
        for number in (signal.SIGTERM, signal.SIGKILL):
            old = read("vm inspect files")["metadata"]["id"]
            sender, standard_input = socket.socketpair()
            with sender:
                sender.sendall(self.file.replace("9999", f"999{number}").encode())
            with standard_input, subprocess.Popen(hosts.covey_command("apply --replace -f -"), stdin=standard_input) as command:
                eventually(lambda: read("vm inspect files")["spec"].get("deleting"))
                command.kill()
            self.restart(number)
            eventually(lambda old=old: read("vm inspect files")["metadata"]["id"] != old)
            eventually(lambda: covey("exec files cat /data/mark").stdout == "volume\n")
            self.assertEqual(read("vm inspect files")["metadata"]["labels"]["by"], "hand")


if __name__ == "__main__":
    unittest.main()
