"""Containers in a shared kernel."""

import json
import time
from pathlib import Path

from support import SOCKET, Case, add_images, eventually, fetch, inspect, kernels, kill_daemon, run, sh

WRITER = """
import os, socket, sqlite3, time
os.chdir("/d")
def meet(step):
    open(f"{step}.{socket.gethostname()}", "w").close()
    while not all(os.path.exists(f"{step}.{name}") for name in "ab"):
        time.sleep(0.05)
for mode in ("wal", "delete"):
    database = sqlite3.connect(f"{mode}.db", timeout=300, isolation_level=None)
    if socket.gethostname() == "a":
        database.executescript(f"pragma journal_mode={mode}; create table t (n)")
    meet(f"begin-{mode}")
    for number in range(150):
        database.execute("insert into t values (?)", [number])
        time.sleep(0.005)
    database.close()
    meet(f"end-{mode}")
    query = "select *, (select count(*) from t) from pragma_journal_mode, pragma_integrity_check"
    print(*sqlite3.connect(f"{mode}.db", timeout=300).execute(query).fetchone())
"""


def setUpModule():
    run("docker pull busybox")
    add_images("python")


def start(name, options="-v data:/d", command="sleep 900"):
    run(f"docker run -d --name {name} {options} busybox {command}")


class Sharing(Case):
    def test_each_keeps_its_root_processes_address_limit_and_exit_code(self):
        start("a", "-v data:/d -p 18082:80", "httpd -f -h /tmp")
        start("b", "-v data:/d -p 18083:80 -m 32m", "httpd -f -h /root")
        start("alone", "")
        self.assertEqual((kernels("a", "b"), kernels("a", "alone")), (1, 2))
        self.assertIn("with a", eventually(lambda: inspect("b")["SharedKernel"]["Description"]))
        for name, port, directory in (("a", 18082, "/tmp"), ("b", 18083, "/root")):
            self.assertEqual(sh(name, "ls /tmp; pidof httpd | wc -w"), "1")
            sh(name, f"hostname | tee -a /d/names >{directory}/index.html")
            self.assertEqual(fetch(port), name)
        self.assertEqual(run("covey exec b -- sh -c 'cat /d/names; wget -qO- http://a/'").split(), ["a", "b", "a"])
        sh("b", "dd if=/dev/zero of=/dev/null bs=100M count=1", code=137)
        run("docker run --rm -v data:/d busybox sh -c 'exit 7'", code=7)
        self.assertIn("Read-only", run("docker run --rm -v data:/d:ro busybox touch /d/x", code=1))
        self.assertRegex(run("docker stats --no-stream b"), r"/ 32MiB")
        self.assertEqual((fetch(18082), fetch(18083)), ("a", "b"))

    def test_the_others_outlive_the_first(self):
        start("a")
        start("b")
        sh("a", "echo root >/kept; echo one >/d/log")
        run("docker stop a")
        self.assertEqual(inspect("a")["State"]["ExitCode"], 143)
        sh("b", "echo two >>/d/log")
        run("docker start a")
        self.assertEqual(sh("a", "cat /kept /d/log; ping -c 1 b >/dev/null").split(), ["root", "one", "two"])
        run("docker rm -f a")
        kill_daemon()
        run("docker volume rm data", code=1)
        sh("b", "echo three >>/d/log")
        run("docker rm -f b")
        self.assertEqual(list((Path(SOCKET).parent / "run/sk").iterdir()), [])
        self.assertEqual(run("docker run --rm -v data:/d busybox cat /d/log").split(), ["one", "two", "three"])

    def test_coveys_verbs_on_a_member(self):
        start("a", command="sh -c 'while sleep 0.1; do echo >>/d/ticks; done'")
        start("b")
        grows = "n=$(wc -c </d/ticks); sleep 1; [ $n != $(wc -c </d/ticks) ]"
        run("covey vm pause a")
        sh("b", grows, code=1)
        run("covey vm resume a")
        eventually(lambda: sh("b", grows) == "")
        for verb in ("fork a", "fork b", "vm suspend b"):
            self.assertIn("kernel", run(f"covey {verb}", code=1))
        sh("b", "echo root >/own; echo volume >/d/common")
        self.write("password", "for-tests")
        run(f"covey backup store add local {self.directory}/repo --password-file {self.directory}/password")
        self.addCleanup(run, "covey backup store rm local")
        backup = run("covey backup create -q b")
        run(f"covey backup restore {backup} --as copy")
        self.assertEqual(run("covey exec copy cat /own /d/common"), "root\nvolume")
        run("docker rm -f b")
        eventually(lambda: not inspect("a").get("SharedKernel"))
        run("covey fork a")
        self.assertEqual(run("docker run --rm -v data:/d busybox cat /d/common"), sh("a-1", "cat /d/common"))

    def test_a_vm_of_its_own_on_the_same_directory_is_refused_unless_it_opts_out(self):
        start("a", f"-v {self.directory}:/d")
        share = f"--share {self.directory}:/d"
        refusal = run(f"covey vm create --name second {share} busybox:latest", code=4)
        self.assertRegex(refusal, r"(?s)vm a also writes to.*:nolock")
        self.assertIn("locks do not span", run("sh -c", f"covey run --rm {share} busybox:latest true 2>&1"))
        run(f"covey run -d --name own {share}:nolock busybox:latest sleep 900")
        eventually(lambda: "SeparateLocks" in run("covey vm inspect own -o json"))

    def test_a_crash_of_the_kernel_restarts_all_members_together(self):
        for name in "abc":
            start(name, "-v data:/d --restart always --privileged", "sh -c 'hostname >>/d/starts; sync; echo up; sleep 900'")
        start("sidecar", "--network container:c --restart always")
        eventually(lambda: run("docker logs c"))
        self.background("docker exec b sh -c 'echo c >/proc/sysrq-trigger'")
        eventually(lambda: sh("a", "sort /d/starts", timeout=120).split() == list("aabbcc"))
        eventually(lambda: kernels(*"abc", "sidecar") == 1)

    def test_two_writers_of_one_sqlite_file_lose_no_commit(self):
        for source in ("data", self.directory):
            with self.subTest(source):
                for name in "ab":
                    run(f"docker run -d --name {name} -v {source}:/d python python3 -c", WRITER)
                run("docker wait a b", timeout=400)
                for name in "ab":
                    self.assertEqual(run("sh -c", f"docker logs {name} 2>&1"), "wal ok 300\ndelete ok 300")
                run("docker rm a b")

    def test_members_return_together_after_the_daemon_and_their_vmm_have_died(self):
        for name in "ab":
            start(name, "-v data:/d --restart always", "sh -c 'hostname >>/d/starts; sync; echo up; sleep 900'")
        eventually(lambda: run("docker logs b"))
        pid = json.loads(run("covey vm inspect -o json a"))["status"]["pid"]
        kill_daemon("sh", "-c", f'kill -9 {pid}; exec "$@"', "sh")
        eventually(lambda: sh("b", "sort /d/starts", timeout=120).split() == list("aabb"))
        self.assertEqual(kernels("a", "b"), 1)

    def test_a_join_survives_a_daemon_kill_at_any_moment(self):
        start("a")
        for step in range(4):
            run("docker create --name b -v data:/d busybox sleep 900")
            starting = self.background("docker start b")
            time.sleep(0.4 * step)
            kill_daemon()
            starting.wait(120)
            eventually(lambda: run("docker start b") and sh("b", "echo up"))
            sh("b", f"echo {step} >>/d/steps")
            run("docker rm -f b")
        self.assertEqual(sh("a", "cat /d/steps").split(), list("0123"))
