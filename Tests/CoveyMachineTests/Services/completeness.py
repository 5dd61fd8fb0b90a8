"""The scenarios of LongStackBackupTests with host directories. The environment is that of recovery.py."""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
import unittest
from pathlib import Path

import hosts
from hosts import DIRECTORY, covey, eventually, read, run, script
from recovery import DATA, ENVIRONMENT, STORE

USER = 4242
HOME = DIRECTORY / "home"
PROJECT = HOME / "shop"
OUTSIDE = "192.0.2.100:9100"
LISTENER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open(sys.argv[1], "ab") as log:
            log.write(self.rfile.read(int(self.headers["Content-Length"])).strip() + b"\\n")
        self.do_GET()
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
http.server.ThreadingHTTPServer(("192.0.2.100", 9100), Handler).serve_forever()
"""
FILE = f"""name: shop
services:
  db:
    image: pg
    command: [sh, -c, "chown postgres {DATA}; chmod 700 {DATA}; exec postgres-entrypoint.sh postgres"]
    environment: {ENVIRONMENT | {"PGDATA": DATA, "POSTGRES_PASSWORD": "unused"}}
    volumes: ["./pgdata:{DATA}"]
    stop_signal: SIGINT
    healthcheck: {{ test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, retries: 100 }}
  web:
    image: site
    labels: {{ traefik.enable: "true" }}
    volumes: ["uploads:/uploads"]
volumes:
  uploads:
"""


class Hosts(unittest.TestCase):
    """Three hosts that report to a webhook, S3 beside them, and an ordinary user with subordinate IDs."""

    def setUp(self):
        self.on = "a"
        self.serve(hosts.CHECKOUT / ".build/backups/bin/moto_server", "-H", "192.0.2.100", "-p", "9000")
        (DIRECTORY / "alerts").touch()
        self.serve(sys.executable, "-c", LISTENER, DIRECTORY / "alerts")
        (DIRECTORY / "subids").write_text(f"{USER}:700000:65536\n")
        for name in ("subuid", "subgid"):
            run(["mount", "--bind", DIRECTORY / "subids", f"/etc/{name}"])
        os.environ["COVEY_ALERTS_WEBHOOK"] = f"http://{OUTSIDE}/hook"
        # Their new network namespaces are known only in this mount namespace.
        for node in "abc":
            self.addCleanup(run, script("off", node), None)
        self.wipe("abc")
        (DIRECTORY / "key").write_text("the-key-of-the-store")
        (DIRECTORY / "s3.env").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n")
        # The user may be unable to reach the checkout.
        (DIRECTORY / "bin").mkdir()
        shutil.copy(os.environ["COVEY"], DIRECTORY / "bin")
        shutil.copytree(os.environ["DOCKER"], DIRECTORY / "bin/docker")
        eventually(lambda: hosts.shell("a", "exec 3</dev/tcp/192.0.2.100/9000") == "")

    def serve(self, *command):
        server = subprocess.Popen(script("in", "switch", *command), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)

    def wipe(self, nodes):
        """Makes new hosts of them, on which the user has an empty home."""
        for node in nodes:
            run(script("off", node), None)
            # Its boot ID would be mounted into /proc, and virtiofsd cannot mount a /proc that hides something.
            (DIRECTORY / f"{node}.boot").unlink(missing_ok=True)
        for line in sorted(Path("/proc/self/mountinfo").read_text().splitlines(), reverse=True):
            if line.split()[4].startswith(f"{DIRECTORY}/"):
                run(["umount", "-l", line.split()[4]])
        for directory in [HOME, *(DIRECTORY / node for node in nodes)]:
            shutil.rmtree(directory, ignore_errors=True)
        HOME.mkdir()
        os.chown(HOME, USER, USER)
        for node in nodes:
            run(script("start", node))
            eventually(lambda node=node: read("vm ls", node)["items"] == [])

    def user(self, line, code=0):
        """Runs a shell line as the user, whose only privilege is the group of the daemon's sockets."""
        variables = {
            "COVEY_HOST": f"unix:{DIRECTORY}/{self.on}/covey.sock", "HOME": HOME,
            "DOCKER_HOST": f"unix://{DIRECTORY}/{self.on}/covey-docker.sock",
            "PATH": f"{DIRECTORY}/bin:{DIRECTORY}/bin/docker/libexec/docker/cli-plugins:{DIRECTORY}/bin/docker/bin:/usr/bin:/bin",
        }
        print(f"{time.strftime('%T')} user@{self.on}$ {line}", flush=True)
        identity = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--groups=0"]
        done = run([*identity, "env", "-iC", HOME, *(f"{k}={v}" for k, v in variables.items()), "bash", "-ec", line], code)
        print(done.stderr + done.stdout, end="", flush=True)
        return done.stdout.strip() if code == 0 else done.stderr

    def add_store(self, location=STORE):
        keys = f"--credentials-file {DIRECTORY}/s3.env" if location == STORE else ""
        self.user(f"covey backup store add offsite {location} --password-file {DIRECTORY}/key {keys}")

    def reaches_outside(self, vm):
        return self.user(f"covey exec {vm} -- sh -c 'timeout 20 wget -qO- http://{OUTSIDE}/ && echo yes || true'") == "yes"

    def alerts(self):
        return [json.loads(line) for line in (DIRECTORY / "alerts").read_text().splitlines()]

    def await_alert(self, condition, status, text=""):
        def is_heard():
            last = [alert for alert in self.alerts() if alert["condition"] == condition][-1:]
            return last and last[0]["status"] == status and text in last[0]["message"]

        end = time.monotonic() + 900
        while not is_heard():
            self.assertLess(time.monotonic(), end, f"{self.alerts()} {read('stack ls', self.on)}")
            time.sleep(2)


class Shop(Hosts):
    def query(self, sql, database="shop-db-1"):
        return self.user(f"covey exec {database} -- psql -U postgres -tAc {shlex.quote(sql)}")

    def owners(self):
        """On the host, and as the guests see them."""
        inside = f"covey exec shop-db-1 -- stat -c '%u:%g %a' {DATA} {DATA}/base {DATA}/global/pg_control"
        paths = (PROJECT, PROJECT / "pgdata", PROJECT / "pgdata/base", PROJECT / "pgdata/PG_VERSION")
        return self.user(inside), [(path.stat().st_uid, path.stat().st_gid) for path in paths]

    def uploads(self):
        return self.user("covey exec shop-web-1 -- sh -c 'stat -c \"%n %u:%g\" /uploads/*.jpg; cat /uploads/*.jpg'")

    def create(self):
        covey(f"image register -q pg {os.environ['SOFTWARE']} --init none")
        hosts.add_image("site")
        self.user(f"mkdir -p shop/pgdata; cd shop; cat >compose.yaml <<'END'\n{FILE}END\ndocker-compose up -d --wait")
        eventually(lambda: self.query("create table t (n serial primary key)"))
        self.user("covey exec shop-web-1 -- sh -c 'for n in 1 2 3; do echo $n >/uploads/$n.jpg; done; chown 33:34 /uploads/2.jpg'")

    def load(self):
        load = "yes 'insert into t default values; select pg_sleep(0.02);' | psql -qU postgres >/dev/null"
        self.user(f"covey exec -d shop-db-1 -- sh -c {shlex.quote(load)}")
        eventually(lambda: int(self.query("select count(*) from t")) > 100)

    def expect_all_back(self, committed):
        before = self.owners(), self.uploads_before
        self.wipe("abc")
        self.add_store()
        self.assertIn(str(PROJECT / "pgdata"), self.user("covey backup restore --stack shop", 2))
        self.assertFalse(PROJECT.exists())
        self.user("covey backup restore --stack shop --yes")
        eventually(lambda: self.query("select 1"))
        self.assertEqual(int(self.query(f"select count(*) from t where n <= {committed}")), committed)
        self.assertEqual((self.owners(), self.uploads()), before)
        covey("doctor --leaks", self.on)

    def test_host(self):
        covey(f"kernel import {os.environ['KERNEL']} --name old")
        self.add_store()
        self.create()
        self.load()
        self.uploads_before = self.uploads()
        committed = int(self.query("select max(n) from t"))
        self.user("covey backup create --stack shop")
        self.expect_all_back(committed)

        self.user("covey backup restore --stack shop --as trial --yes")
        self.assertEqual(self.user("docker ps --filter label=traefik.enable --format '{{.Names}}'"), "shop-web-1")
        self.assertEqual((self.reaches_outside("shop-web-1"), self.reaches_outside("trial-web-1")), (True, False))
        eventually(lambda: self.query("delete from t", "trial-db-1"))
        self.user("covey stack rm trial --volumes --purge")
        self.assertGreaterEqual(int(self.query("select count(*) from t")), committed)

        self.query("drop table t")
        self.user("cd shop; covey backup restore --stack shop --replace --dir ./pgdata=./pgdata")
        eventually(lambda: int(self.query("select count(*) from t")) >= committed)
        self.assertTrue((PROJECT / "pgdata.aside-1/PG_VERSION").exists())

    def test_cluster(self):
        hosts.form()
        self.add_store()
        self.create()
        covey("vm migrate shop-web-1 --to b")
        self.load()
        self.uploads_before = self.uploads()
        self.user("covey backup create --stack shop")
        run(script("off", "b"))
        self.await_alert("CoveyNodeDown", "firing")
        covey("node rm --force b")
        self.assertIn("shop-web-1", covey("stack ls").stdout + covey("stack ls").stderr)
        committed = int(self.query("select max(n) from t"))
        self.assertIn("volume shop_uploads", self.user("covey backup create --stack shop", 1))
        self.await_alert("CoveyStackBackupFailed", "firing", "shop-web-1")
        self.expect_all_back(committed)

    def test_drills(self):
        store = DIRECTORY / "store"
        covey(f"kernel import {os.environ['KERNEL']} --name old")
        self.add_store(store)
        self.create()
        check = "--in db -- psql -U postgres -c 'select count(*) from t'"
        self.user("covey backup create --stack shop")
        self.user(f"covey backup verify --stack shop --boot {check}")
        self.assertIn("does not exist", self.user(f"covey backup verify --stack shop --boot {check.replace('from t', 'from u')}", 1))
        self.await_alert("CoveyStackDrillFailed", "firing", "exited with 1")

        # The running server has read its settings already.
        settings = f"{DATA}/postgresql.conf"
        self.user(f"covey exec shop-db-1 -- sh -c 'echo broken = = >>{settings}'")
        self.user("covey backup verify --stack shop --boot")
        self.await_alert("CoveyStackDrillFailed", "resolved")
        self.user(f"covey backup schedule --stack shop --every 1d --keep 2 --verify-every 7d {check}")
        eventually(lambda: len(read("backup ls")["items"]) == 2)
        self.user(f"covey backup schedule --stack shop --verify-every 1m {check}")
        self.await_alert("CoveyStackDrillFailed", "firing", "shop-db-1")
        self.user(f"covey exec shop-db-1 -- sed -i '$d' {settings}")
        self.user("covey backup create --stack shop")
        self.await_alert("CoveyStackDrillFailed", "resolved")

        max(store.glob("data/*/*"), key=lambda pack: pack.stat().st_size).unlink()
        self.await_alert("CoveyStackDrillFailed", "firing", "damaged or missing")
        self.user("covey backup schedule --stack shop --off")
        eventually(lambda: self.user("covey stack ls -q") == "shop" and not any(DIRECTORY.glob("a/**/.drills/*")))
        self.assertEqual(read("trash ls")["items"], [])
        covey("doctor --leaks")


class Trial(Hosts):
    def test(self):
        """The original is on a. b restores it under its own name, and as a copy with a schedule."""

        def backups(name):
            return read(f"backup ls --stack {name}", "c")["items"]

        covey(f"kernel import {os.environ['KERNEL']} --name old")
        for self.on in "cba":
            self.add_store()
        self.user("mkdir data; covey run -d --name db --label covey.stack=shop --share ./data:/data busybox")
        self.user("covey exec db -- sh -c 'echo original >/data/mark'")
        self.user("covey backup schedule --stack shop --every 1m --keep 3")
        eventually(lambda: backups("shop"))
        series = backups("shop")[0]["stack"]["series"]
        self.on = "b"
        self.user("covey backup restore --stack shop --as trial --keep backups --yes --no-start")
        self.user("covey backup restore --stack shop --as trial --keep backups --yes")
        self.user("covey backup restore --stack shop --dir ./data=./other")
        self.user("covey exec db -- sh -c 'echo rehearsal >/data/mark'")
        self.assertEqual((self.reaches_outside("db"), self.reaches_outside("trial-db")), (True, False))
        seen = {}
        while min((len(ids) for ids in seen.values()), default=0) < 10 or len(seen) < 2:
            listed = backups("shop")
            for backup in listed:
                seen.setdefault(backup["stack"]["series"], {})[backup["id"]] = None
            self.assertLessEqual(set(list(seen[series])[-3:]), {backup["id"] for backup in listed})
            time.sleep(20)
        covey("backup schedule --stack shop --off")
        self.on = "c"
        self.assertIn("2 series", self.user("covey backup restore --stack shop --dir ./data=./back", 4))
        newest = [backup["id"] for backup in backups("shop") if backup["stack"]["series"] == series][-1]
        self.user(f"covey backup restore {newest} --dir ./data=./back")
        self.assertEqual(self.user("covey exec db -- cat /data/mark"), "original")


if __name__ == "__main__":
    unittest.main()
