"""The scenarios of LongReplacementTests. SOFTWARE is a root file system with PostgreSQL, and DOCKER the prefix of Docker's clients."""

import os
import shlex
import subprocess
import time
import unittest
from datetime import datetime

import hosts
from hosts import covey, eventually, read, run, script

DATA = "/var/lib/postgresql/data"
LOAD = "yes 'insert into t default values; select pg_sleep(0.05);' | psql -qU postgres >/dev/null"
KEEP = 2


class Replacement:
    """Cuts the power of PostgreSQL's host at three points of its replacement. A subclass says what replaces it."""

    volume = "data"
    returns_by_itself = ("started",)

    def setUp(self):
        self.version = 0
        self.on = "a"
        hosts.form()
        path = "PATH=/usr/local/bin:/usr/bin:/usr/lib/postgresql/15/bin"
        covey(f"image register -q pg {os.environ['SOFTWARE']} --init none")
        self.environment = [path, f"PGDATA={DATA}/db", "POSTGRES_PASSWORD=for-tests"]
        key = hosts.DIRECTORY / "key"
        key.write_text("only-for-this-test")
        covey(f"backup store add offsite {hosts.DIRECTORY}/backups --password-file {key}")

    def machines(self):
        found = read("vm ls", self.on)["items"]
        return [vm for vm in found if any(mount["volume"] == self.volume for mount in vm["spec"].get("volumes", []))]

    def writer(self):
        running = [vm for vm in self.machines() if vm["status"]["phase"] == "running" and not vm["spec"]["deleting"]]
        assert running, "no VM runs with the volume"
        return running[0]

    def query(self, sql):
        line = f"exec {self.writer()['metadata']['id']} -- psql -U postgres -tAc {shlex.quote(sql)}"
        return run(hosts.covey_command(line, self.on)).stdout.strip()

    def await_replica(self):
        """Waits for a round of the writer that began after now."""
        now = time.time()

        def is_newer():
            replica = self.writer()["status"].get("replica", {"inherited": True})
            return not replica.get("inherited") and datetime.fromisoformat(replica["takenAt"]).timestamp() > now

        eventually(is_newer)

    def has_reached(self, point, old):
        phases = {vm["metadata"]["id"]: vm["status"]["phase"] for vm in self.machines()}
        if point == "stopping":
            return phases.get(old) != "running"
        return old not in phases and (point == "deleted" or "running" in phases.values())

    def cut(self, point):
        old = self.writer()
        victim = hosts.node_names(self.on)[old["status"]["node"]]
        self.on = next(node for node in "abc" if node != victim)
        before = int(self.query("select count(*) from t"))
        covey(f"exec -d {old['metadata']['id']} -- sh -c {shlex.quote(LOAD)}", self.on)
        eventually(lambda: int(self.query("select count(*) from t")) > before + 20)
        saved = int(self.query("select count(*) from t"))
        self.await_replica()
        if point != "stopping":
            # The final round has everything, also what was committed after the last ordinary one.
            saved = int(self.query("select count(*) from t"))
        self.version += 1
        with subprocess.Popen(self.command(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
            try:
                end = time.monotonic() + 600
                while not self.has_reached(point, old["metadata"]["id"]):
                    self.assertLess(time.monotonic(), end, f"the replacement never got to {point}")
                    time.sleep(0.05)
                run(script("off", victim))
            finally:
                client.kill()
        print(f"{time.strftime('%T')} {victim} has lost power at the point '{point}', with {saved} rows", flush=True)
        if point not in self.returns_by_itself:
            eventually(lambda: covey(f"node rm --force {victim}", self.on))
            run(self.command())
        eventually(lambda: self.writer()["status"]["node"] != old["status"]["node"] and self.query("select 1") == "1")
        self.assertGreaterEqual(int(self.query("select count(*) from t")), saved)
        self.bring_back(victim, was_removed=point not in self.returns_by_itself)

    def bring_back(self, node, was_removed):
        run(script("start", node))
        if was_removed:
            token = covey("cluster token create -q", self.on).stdout.strip()
            join = hosts.covey_command(f"cluster join --advertise 192.0.2.{hosts.NUMBERS[node]} --token {token}", node)
            eventually(lambda: run(join))
        hosts.await_nodes(self.on)

    def backups(self):
        return [backup["vmID"] for backup in read("backup ls", self.on)["items"]]

    def test(self):
        self.create()
        eventually(lambda: self.query("create table t (n serial primary key)"))
        eventually(self.backups)
        for point in ("started", "deleted", "stopping"):
            with self.subTest(point):
                self.cut(point)
        self.await_replica()
        eventually(lambda: self.backups() == [self.writer()["metadata"]["id"]] * KEEP)


class Service(Replacement, unittest.TestCase):
    returns_by_itself = ("started", "deleted", "stopping")

    def create(self):
        covey("volume create data --size 1G")
        options = " ".join(f"-e {entry}" for entry in self.environment)
        covey(
            f"service create --name db --min-ready 1s --volume data:{DATA} --ha --replicate 20s --ready tcp:5432 "
            f"--stop-signal SIGINT {options} pg postgres-entrypoint.sh postgres"
        )
        covey(f"backup schedule db --every 2m --keep {KEEP}")

    def command(self):
        return hosts.covey_command(f"service update db -e VERSION={self.version}", self.on)


class Stack(Replacement, unittest.TestCase):
    def create(self):
        run(self.command())

    def command(self):
        file = hosts.DIRECTORY / "stack.yaml"
        variables = ", ".join(entry.replace("=", ": ", 1) for entry in self.environment)
        file.write_text(f"""stack: shop
volumes:
  data: {{ size: 1G }}
machines:
  db:
    image: pg
    command: [postgres-entrypoint.sh, postgres, -c, cluster_name=v{self.version}]
    env: {{ {variables} }}
    volumes: ["data:{DATA}"]
    ready: tcp:5432
    stopSignal: SIGINT
    onPartition: stop
    replicate: 20s
    backupEvery: 2m
    backupKeep: {KEEP}
""")
        return hosts.covey_command(f"apply --replace -f {file}", self.on)


class Compose(Replacement, unittest.TestCase):
    volume = "shop_data"

    def create(self):
        configuration = hosts.DIRECTORY / "docker"
        configuration.mkdir()
        (configuration / "cli-plugins").symlink_to(f"{os.environ['DOCKER']}/libexec/docker/cli-plugins")
        run(self.command())
        covey("vm set shop-db-1 --ha --replicate 20s")
        covey(f"backup schedule shop-db-1 --every 2m --keep {KEEP}")

    def command(self):
        file = hosts.DIRECTORY / "compose.yaml"
        file.write_text(f"""name: shop
services:
  db:
    image: pg
    command: [postgres-entrypoint.sh, postgres]
    environment: [{", ".join(self.environment)}, VERSION={self.version}]
    volumes: ["data:{DATA}"]
    stop_signal: SIGINT
volumes:
  data:
""")
        docker = [f"{os.environ['DOCKER']}/bin/docker", "--config", hosts.DIRECTORY / "docker"]
        return [*docker, "-H", f"unix://{hosts.DIRECTORY}/{self.on}/covey-docker.sock", "compose", "-f", file, "up", "-d"]


if __name__ == "__main__":
    unittest.main()
