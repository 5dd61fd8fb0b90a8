"""Bind mounts."""

import os
import time
from pathlib import Path

from support import Case, add_images, eventually, kill_daemon, run, sh

RELOADER = """
import contextlib, ctypes, os
libc = ctypes.CDLL(None)
events = libc.inotify_init()
MODIFY, MOVED_TO, CREATE = 2, 0x80, 0x100
assert libc.inotify_add_watch(events, b"/src/app", MODIFY | MOVED_TO | CREATE) > 0
while True:
    with contextlib.suppress(FileNotFoundError):
        print(*(open(entry).read() for entry in os.scandir("/src/app") if entry.name.endswith(".txt")), flush=True)
    os.read(events, 65536)
"""


def setUpModule():
    run("docker pull busybox")
    add_images("python", "postgres")


class Mounts(Case):
    def test_a_reloader_sees_every_kind_of_save_and_nothing_else(self):
        def shows(text):
            eventually(lambda: sorted(run("docker logs --tail 1 app").split()) == text.split())

        def is_watched():
            file.write_text("watched")
            time.sleep(2)
            return "watched" in run("docker logs --tail 1 app")

        git = f"git -C {self.directory} -c user.name=test -c user.email=test@example.test"
        file = self.write("app/main.txt", "first")
        self.write("app/keep", "")
        run("sh -ec", f"{git} init -b main; {git} add .; {git} commit -m first; {git} switch -c other")
        run(f"docker run -d --name app -v {self.directory}:/src python python3 -c", RELOADER)
        shows("first")
        file.write_text("saved-in-place")
        shows("saved-in-place")
        self.write("app/main.tmp", "renamed").rename(file)
        shows("renamed")
        self.write("app/new.txt", "added")
        shows("added renamed")
        kill_daemon()
        # The new daemon answers before it watches again.
        eventually(is_watched)
        run("sh -ec", f"{git} add .; {git} commit -m second; {git} switch main")
        stamp = file.stat().st_mtime_ns
        shows("first")

        def is_quiet():
            before = run("docker logs app")
            time.sleep(5)
            return run("docker logs app") == before

        eventually(is_quiet)
        self.assertEqual(file.stat().st_mtime_ns, stamp)

    def test_32_mounts_are_never_read_truncated(self):
        files = [self.write(f"{number}/file", f"{number}\n") for number in range(32)]
        options = " ".join(f"-v {file.parent}:/m/{file.parent.name}" for file in files)
        run(f"docker run -d --name many {options} busybox sleep 900")
        self.assertEqual(sh("many", "sort -n /m/*/file").split(), [str(number) for number in range(32)])
        for length in range(5, 15):
            files[31].write_text("x" * length)
            self.assertEqual(sh("many", "cat /m/31/file"), "x" * length)
        self.assertEqual(run(f"docker run --rm {options} busybox cat /m/30/file"), "30")
        self.assertIn("32", run(f"docker create {options} -v {self.directory}:/more busybox", code=1))

    def test_a_database_with_read_only_files_is_forked(self):
        secret = self.write("secret", "first")
        run(f"docker run -d --name db -v data:/d -v {secret}:/run/secrets/key:ro busybox sleep 900")
        run("covey fork db")
        self.assertEqual(sh("db-1", "cat /run/secrets/key"), "first")
        secret.write_text("second")
        eventually(lambda: sh("db", "cat /run/secrets/key") == "second")

    def test_a_developer_who_is_not_root(self):
        ranges = Path.home() / "subordinate"
        ranges.write_text("1234:300000:65536\n")
        script = f'for kind in uid gid; do mount --bind {ranges} /etc/sub$kind; done; exec "$@"'
        kill_daemon("/usr/bin/unshare", "--mount", "--propagation=slave", "sh", "-ec", script, "sh")
        self.addCleanup(kill_daemon)
        for name in ("own", "of-root"):
            self.write(name, name).chmod(0o600)
        data = self.directory / "data"
        data.mkdir()
        for path in (self.directory, self.directory / "own", data):
            os.chown(path, 1234, 1234)
        user = {"user": 1234, "group": 1234, "extra_groups": ["users"]}
        source = f"docker run --rm -v {self.directory}:/src -w /src"
        self.assertEqual(run(f"{source} -u 1234:1234 busybox sh -c 'touch made; cat own'", **user), "own")
        self.assertEqual((self.directory / "made").stat().st_uid, 1234)
        self.assertIn("denied", run(f"{source} busybox sh -c 'touch by-root; cat of-root'", code=1, **user))
        self.assertGreaterEqual((self.directory / "by-root").stat().st_uid, 300000)

        # The official entrypoint begins with these two commands.
        database = f"-v {data}:/var/lib/postgresql/data -e POSTGRES_PASSWORD=x postgres"
        run(f"docker run --rm {database} sh -c 'chown postgres $PGDATA; chmod 700 $PGDATA'", **user)
        run(f"docker run -d --name db {database}", **user)
        query = "docker exec db psql -U postgres -tAc"
        eventually(lambda: time.sleep(3) or run(query, "create table t as select 42"))
        run("docker restart db", **user)
        self.assertEqual(eventually(lambda: run(query, "table t")), "42")
