"""Three hosts go from COVEY_PACKAGE_PREVIOUS to COVEY_PACKAGE while they work.

ROOT is their root file system, DOCKER the prefix of Docker's clients, and IMAGE an archive of the PostgreSQL image,
which also has nginx and Redis.
"""

import contextlib
import hashlib
import json
import os
import shlex
import subprocess
import sys
import time
import unittest
from datetime import UTC, datetime

from hosts import HERE, Host, Switch, eventually, run

CHECKOUT = HERE.parents[2]
COMPOSE = 'eval "$(covey docker env)"; docker compose'
DB = "$(covey vm ls -q -l covey.service=db)"
DIAGNOSIS = f"covey vm explain {DB}; covey logs {DB} 2>&1 | tail -30; covey logs --console {DB} 2>&1 | tail -60"
DOCKERS_CAPABILITIES = "00000000a80425fb"
SITES = HERE.parent / "Internet/sites.py"
# Task N writes over one connection until more than N nodes are upgraded, so each upgrade meets running and queued tasks.
TASKS = 5
TASK = """
    { while echo "insert into writes values ($COVEY_TASK_INDEX);
        select count(*) > least($COVEY_TASK_INDEX, 2) as done from upgraded \\gset
        \\if :done
        \\q
        \\endif"; do sleep 1; done; } | psql -q -h db.vm -U postgres -v ON_ERROR_STOP=1 && echo task $COVEY_TASK_INDEX
"""


class Upgrade(unittest.TestCase):
    maxDiff = None

    def test(self):
        with Switch() as self.switch:
            for step in (
                self.serve_site,
                self.install,
                self.form_cluster,
                self.start_project,
                self.pause_sandbox,
                self.start_agent,
                self.start_database,
                self.schedule_backups,
                self.queue_tasks,
                self.upgrade,
                self.check_tasks,
                self.check_project,
                self.check_sandbox,
                self.check_backups,
                self.check_failover,
            ):
                print(time.strftime("%T"), step.__name__, flush=True)
                try:
                    step()
                except AssertionError:
                    print(self.a.sh(DIAGNOSIS, check=False), file=sys.stderr)
                    raise

    def serve_site(self):
        run(sys.executable, SITES, "certify", self.switch.directory)
        enter = ["nsenter", f"--net=/run/netns/{self.switch.namespace}"]
        self.switch.start(*enter, sys.executable, SITES, "serve", self.switch.directory, stdout=subprocess.DEVNULL)

    def install(self):
        package = os.environ["COVEY_PACKAGE_PREVIOUS"]
        self.a = Host(self.switch, "a", os.environ["ROOT"])
        needed = shlex.quote(run("dpkg-deb", "-f", package, "Depends"))
        recommended = "etcd-server restic ca-certificates"
        self.a.sh(f"apt-get update; apt-get satisfy -y --no-install-recommends {recommended} {needed}")
        self.a.sh("mkdir /etc/covey; echo COVEY_GUEST_KERNEL_ARGUMENTS=norandmaps >/etc/covey/environment")
        self.a.write("/etc/covey/ca.pem", (self.switch.directory / "ca.pem").read_text())
        self.a.write("/etc/covey/config.yaml", "guest:\n  ca: /etc/covey/ca.pem\n")
        self.b = Host(self.switch, "b", self.a.root)
        self.c = Host(self.switch, "c", self.a.root)
        self.hosts = [self.a, self.b, self.c]
        for host in self.hosts:
            host.sh(f"echo 192.0.2.100 api.example >>/etc/hosts; dpkg --force-confold -i {host.take(package)}")

    def form_cluster(self):
        token = self.a.sh(f"covey cluster init -q --advertise {self.a.address}")
        for host in (self.b, self.c):
            host.sh(f"covey cluster join --advertise {host.address} --token {token}")
        self.await_nodes()
        self.a.sh("covey kernel import debian")
        self.a.sh(f"covey image import {self.a.take(os.environ['IMAGE'])} software")

    def start_project(self):
        run("cp", "-a", f"{os.environ['DOCKER']}/bin", f"{os.environ['DOCKER']}/libexec", self.a.root / "usr/local")
        self.a.take(HERE / "compose.yaml")
        self.a.sh(f"mkdir site; echo shop >site/index.html; {COMPOSE} up -d")
        eventually(lambda: self.redis("set basket apples") == "OK")
        self.check_shared_vm()
        self.containers = self.a.sh(f"{COMPOSE} ps -q")

    def pause_sandbox(self):
        self.a.sh("covey tenant create agents; covey kernel share; covey image share software")
        self.key = self.a.read("e2b env --no-build --tenant agents")
        self.sandbox = self.run_sdk("sandbox.py")

    def start_agent(self):
        self.agent = self.run_sdk("agent.py")
        self.check_secret()

    def start_database(self):
        self.c.sh(
            "covey volume create db --size 512M; covey service create --name db --ha --replicate 15s --ready tcp:5432 "
            "--health none --volume db:/var/lib/postgresql/data -e POSTGRES_PASSWORD=for-tests "
            "--progress-deadline 10m software"
        )

    def schedule_backups(self):
        self.a.sh("echo for-tests >key; covey backup store add shared /srv/backups --password-file key")
        self.a.sh(f"covey backup schedule {DB} --every 1m --keep 100")
        self.backups = set()
        self.await_backup()
        self.first_backup = min(self.backups)

    def queue_tasks(self):
        self.sql("create table writes (task int); create table upgraded (node text)")
        self.await_replica()
        self.a.sh(
            f"covey task run -d --name batch --count {TASKS} --parallel 2 -e PGPASSWORD=for-tests "
            f"software bash -c {shlex.quote(TASK)}"
        )

    def upgrade(self):
        before = self.runs()
        with self.traffic():
            for number, host in enumerate(self.hosts):
                eventually(lambda n=number: self.sql("select count(distinct task) from writes") == str(n + 2))
                host.install(os.environ["COVEY_PACKAGE"])
                self.await_nodes()
                self.await_replica()
                self.await_backup()
                self.check_secret()
                self.check_shared_vm()
                self.assertEqual(self.runs(), before)
                self.assertEqual(self.redis("get basket"), "apples")
                self.sql(f"insert into upgraded values ('{host.name}')")
        # The egress proxy is a second process of the daemon's program. The old one exits after its last connection.
        current = {"/usr/lib/covey/covey-daemon", "/usr/lib/covey/covey-guard"}
        eventually(lambda: all(set(host.programs()) == current for host in self.hosts))
        eventually(lambda: not self.a.read("cluster status")["warnings"])

    def check_tasks(self):
        self.a.sh("covey task wait batch")
        for index in range(TASKS):
            self.assertEqual(self.a.sh(f"covey task logs batch.{index}"), f"task {index}")
            self.assertEqual(len(self.a.read(f"task inspect batch.{index}")["status"]["attempts"]), 1)

    def check_project(self):
        before = self.runs()
        self.assertEqual(self.a.sh(f"{COMPOSE} up -d; {COMPOSE} ps -q"), self.containers)
        self.assertEqual(self.runs(), before)
        # An agent that cannot confine containers takes no new member, so their shared VM has to end first.
        self.a.sh(f"{COMPOSE} stop")
        for command in ("start", "restart", "up -d --force-recreate"):
            self.a.sh(f"{COMPOSE} {command}")
            eventually(lambda: self.redis("get basket") == "apples")
            self.assertEqual(self.a.sh(f"{COMPOSE} exec web cat /var/www/html/index.html"), "shop")
            self.check_shared_vm()
            for name in ("web", "cache", "reader"):
                rights = self.a.sh(f"{COMPOSE} exec {name} grep CapBnd /proc/self/status")
                self.assertEqual(rights.split(), ["CapBnd:", DOCKERS_CAPABILITIES], (command, name))
        self.a.sh(f"{COMPOSE} down -v")

    def check_sandbox(self):
        self.assertEqual(self.run_sdk("sandbox.py", self.sandbox), "memory disk")

    def check_secret(self):
        self.assertEqual(self.run_sdk("agent.py", self.agent), hashlib.sha1(b"value").hexdigest())

    def check_shared_vm(self):
        read = "cat /proc/sys/kernel/random/boot_id"
        self.assertEqual(*(self.a.sh(f"{COMPOSE} exec {name} {read}") for name in ("cache", "reader")))
        eventually(lambda: self.a.sh(f"{COMPOSE} exec reader grep -r apples /data"))

    def check_backups(self):
        """The old release's first backup boots, and its schedule and replication pass to a successor."""
        self.a.sh(f"covey backup verify {self.first_backup}")
        old = self.a.sh(f"echo {DB}")
        self.a.sh("covey service update db -e VERSION=2")
        eventually(lambda: old not in self.a.sh(f"echo {DB}"))
        self.await_backup()

    def check_failover(self):
        written = self.sql("select count(*) from writes")
        self.await_replica()
        self.assertEqual(self.a.read(f"vm inspect {DB}")["status"]["node"], self.a.read("node inspect c")["metadata"]["id"])
        self.c.power_off()
        self.assertEqual(eventually(lambda: self.sql("select count(*) from writes")), written)

    def sql(self, text):
        return self.a.sh(f"timeout 60 covey exec {DB} -- psql -U postgres -tAc {shlex.quote(text)}")

    def redis(self, command):
        return self.a.sh(f"{COMPOSE} exec web redis-cli -h cache {command}")

    def run_sdk(self, script, *arguments):
        variables = [f"{name}={value}" for name, value in self.key.items()]
        python = CHECKOUT / ".build/sandboxes/bin/python"
        return run(*self.a.enter_network, "env", "-i", *variables, python, HERE / script, *arguments)

    def runs(self):
        """What a restart of a VM would change."""
        names = (DB, "shop-web-1", "shop-cache-1", "shop-reader-1", f"--tenant agents {self.agent}")
        statuses = [self.a.read(f"vm inspect {name}")["status"] for name in names]
        return [(status["node"], status.get("pid"), status["runGeneration"]) for status in statuses]

    def await_nodes(self):
        def is_ready(status):
            return status["voter"] and any(c["type"] == "Ready" and c["state"] == "true" for c in status["conditions"])

        eventually(lambda: sum(is_ready(node["status"]) for node in self.a.read("cluster status")["nodes"]) == 3)

    def await_replica(self):
        def is_current():
            replica = self.a.read(f"vm inspect {DB}")["status"].get("replica")
            return replica and datetime.fromisoformat(replica["takenAt"]) > start

        start = datetime.now(UTC)
        eventually(is_current)

    def await_backup(self):
        """Waits for the schedule's next backup. No earlier one may be missing."""

        def listed():
            return set(self.a.sh("covey backup ls -q").split())

        before = listed()
        self.assertLessEqual(self.backups, before)
        self.backups = before | eventually(lambda: listed() - before)

    @contextlib.contextmanager
    def traffic(self):
        """Requests to the project's port from outside, of which none may fail."""
        program = [sys.executable, "-I", CHECKOUT / "Benchmarks/bench/traffic.py", "60", self.a.address]
        enter = ["nsenter", f"--net=/run/netns/{self.switch.namespace}"]
        client = self.switch.start(*enter, *program, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        client.stdout.readline()
        yield
        result = json.loads(client.communicate(timeout=200)[0])
        print(f"responses: {result['bodies']}, failures: {len(result['failures'])}", flush=True)
        self.assertEqual((list(result["bodies"]), result["failures"][:10]), (["shop"], []))
