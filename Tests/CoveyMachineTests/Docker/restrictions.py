"""Guests try what their options forbid: alone, in a shared VM, and after a fork, a restore and a recreation."""

import functools
import http.server
import json
import os
import re
import threading
import time
from pathlib import Path
from typing import NamedTuple

from support import Case, eventually, kernels, run


class Row(NamedTuple):
    attempt: str
    # What the output of the failed attempt matches.
    cause: str
    # Whether it fails by running out of time. Such rows run at the same time.
    waits: bool = False
    as_root: bool = True


READ_ONLY = "Read-only file system"
FULL = "No space left"
DENIED = "not permitted|[Pp]ermission denied"
TOO_SLOW = "exit 143"
BLOCKED = f"can't connect|{TOO_SLOW}"
GET = "timeout 5 wget -qO /dev/null"
# TestNetwork's internet. The egress rules allow only the first.
NEAR, FAR = "203.0.113.1", "203.0.113.2"
FILL = "dd if=/dev/zero of=/ref/big bs=1M count=40"
RATES = "--disk-limit 4M --network-limit 96K"

ROWS = {
    "root": Row("touch /new", READ_ONLY),
    "volume": Row("touch /ref/new", READ_ONLY),
    "share": Row("touch /host/new", READ_ONLY),
    "tmpfs size": Row("dd if=/dev/zero of=/small/file bs=1M count=2", FULL),
    "shm size": Row("dd if=/dev/zero of=/dev/shm/file bs=1M count=2", FULL),
    "noexec": Row("cp /bin/busybox /area/true && /area/true", DENIED),
    "disk size": Row("fallocate -l 400M /big; code=$?; rm /big; exit $code", FULL),
    "ulimit": Row("paste $(seq 80 | sed 's,.*,/dev/null,')", "Too many open files"),
    "user": Row("chroot / true", DENIED, as_root=False),
    "memory": Row("dd if=/dev/zero of=/dev/null bs=200M count=1", "exit 137|memory"),
    "cpus": Row("taskset 2 true", "Invalid argument"),
    "disk limit": Row("timeout 5 dd if=/ref/big of=/dev/null bs=1M iflag=direct", TOO_SLOW, waits=True),
    "network limit": Row(f"head -c 1048576 /dev/zero | timeout 5 nc {NEAR} 7000 >/dev/null", TOO_SLOW, waits=True),
    "egress": Row(f"{GET} http://{FAR}/", BLOCKED, waits=True),
    "other VM": Row(f"{GET} http://$DB/", BLOCKED, waits=True),
    "other VM's name": Row(f"{GET} http://db.vm/", f"{BLOCKED}|bad address", waits=True),
    "other VM's port": Row(f"{GET} http://$DB:81/", BLOCKED, waits=True),
    "host": Row(f"{GET} http://$(ip route | awk '/^default/ {{print $3; exit}}'):$PORT/", BLOCKED, waits=True),
    "dropped capability": Row("touch /area/file && chown 70 /area/file", f"chown.*({DENIED})"),
    "remount": Row("mount -o remount,rw /ref", DENIED),
    "device": Row(
        "rm -f /dev/disk0; mknod /dev/disk0 b $(tr : ' ' </sys/block/vda/dev) && head -c 1 /dev/disk0 >/dev/null",
        f"head.*({DENIED})",
    ),
    "kernel setting": Row("echo 1 >/proc/sys/vm/drop_caches", READ_ONLY),
    "system call": Row("unshare -U true", DENIED),
    # BusyBox gives up the rights of a setuid bit by itself.
    "new privileges": Row("grep NoNewPrivs /proc/self/status | tee /area/flag; grep -q 0 /area/flag", r"Privs:\s+1"),
    "nocopy": Row("ls /var/opt", "No such file"),
    "pids": Row(
        """sh -c 'trap "kill \\$all" EXIT; for n in $(seq 60); do sleep 90 & all="$all $!"; done'""", "can't fork"
    ),
}
EVERYWHERE = ["root", "volume", "tmpfs size", "shm size", "noexec", "ulimit", "user", "memory"]
EVERYWHERE += ["disk limit", "network limit", "egress"]
CONTAINER_DEFAULTS = ["remount", "device", "kernel setting", "system call"]

# The options of `covey run`, and the rows that they forbid.
VMS = {
    "strict": (
        (
            "--read-only --volume ref:/ref:ro --tmpfs /small:size=1m --tmpfs /area --shm-size 1M --ulimit nofile=64:64"
            f" --user 70 -m 128M --cpus 0.5 {RATES} --egress {NEAR},db.vm:80"
        ),
        [*EVERYWHERE, "cpus", "other VM's port"],
    ),
    "isolated": ("--isolated --disk 256M", ["disk size", "other VM", "other VM's name", "host"]),
}
BOX = {
    "read_only": True,
    "volumes": ["ref:/ref:ro", "fresh:/var:nocopy"],
    "tmpfs": ["/small:size=1m", "/area"],
    "shm_size": "1m",
    "ulimits": {"nofile": {"soft": 64, "hard": 64}},
    "user": "70",
    "mem_limit": "128m",
    "cpus": 0.5,
    "pids_limit": 48,
    "cap_drop": ["CHOWN"],
    "security_opt": ["no-new-privileges"],
}
BOX_ROWS = [*EVERYWHERE, *CONTAINER_DEFAULTS, "dropped capability", "new privileges", "nocopy", "pids"]


def setUpModule():
    run("docker pull busybox")


def start(name, options, command="sleep 1800"):
    run(f"covey run -d --name {name} {options} busybox:latest -- sh -c", command)


class Restrictions(Case):
    def setUp(self):
        super().setUp()
        self.variables = ""
        self.host = self.write("host/index.html", "host").parent

    def attempt(self, vm, names):
        """The output of each row, which ends with its exit code."""
        results = {}
        for as_root in {ROWS[name].as_root for name in names}:
            lines = {True: [], False: []}
            for name in names:
                if (row := ROWS[name]).as_root == as_root:
                    line = f'echo "{name}="$( ({row.attempt}) 2>&1; echo exit $?)'
                    lines[row.waits].append(line + " &" * row.waits)
            script = "\n".join(["set -f", self.variables, *lines[True], "wait", *lines[False]])
            output = run(f"covey exec {'-u 0' * as_root} {vm} -- sh -c", script)
            results.update(line.split("=", 1) for line in output.splitlines())
        self.assertCountEqual(results, names)
        return results

    def forbids(self, vm, names, stage):
        for name, output in self.attempt(vm, names).items():
            with self.subTest(vm=vm, stage=stage, row=name):
                self.assertNotRegex(output, "exit 0$")
                self.assertRegex(output, ROWS[name].cause)

    def allows(self, vm, names):
        def check():
            failed = {name: text for name, text in self.attempt(vm, names).items() if not text.endswith("exit 0")}
            self.assertEqual(failed, {})
            return True

        # A busy host can be too slow for a row that waits.
        eventually(check)

    def reads(self, vm, host):
        return run(f"covey exec {vm} -- timeout 60 wget -qO- http://{host}/")

    def has_half_a_cpu(self, vm, stage):
        pid = json.loads(run(f"covey vm inspect {vm} -o json"))["status"]["pid"]

        def sample():
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), time.monotonic()

        spinner = self.background(f"""covey exec {vm} -- timeout 5 sh -c 'echo up; while :; do :; done'""")
        self.assertEqual(spinner.stdout.readline(), "up\n")
        before = sample()
        time.sleep(3)
        after = sample()
        spinner.wait(120)
        with self.subTest(vm=vm, stage=stage, row="cpu limit"):
            self.assertLess((after[0] - before[0]) / (after[1] - before[1]), 0.8)

    def back_up(self, vm):
        if not (self.directory / "password").exists():
            password = self.write("password", "for-tests")
            run(f"covey backup store add local {self.directory}/repository --password-file {password}")
            self.addCleanup(run, "covey backup store rm local")
        return run(f"covey backup create -q {vm}")

    def serve(self):
        """Starts the VM `db` and a server on the host, for the rows to reach."""
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.host)
        server = self.enterContext(http.server.ThreadingHTTPServer(("", 0), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        start("db", "", "cd /tmp; echo rows >index.html; httpd -p 81; exec httpd -f")
        address = re.search(r"inet ([\d.]+)", run("covey exec db -- ip -4 address show eth0"))[1]
        self.variables = f"DB={address} PORT={server.server_port}"

    def copies(self, vm):
        """Each stage of a VM, and the name of the VM in it."""
        yield "alone", vm
        run(f"covey fork {vm} --name copy")
        yield "fork", "copy"
        run("covey rm -f copy")
        run(f"covey snapshot create {vm} {vm}")
        self.addCleanup(run, f"covey snapshot rm --purge {vm}")
        run(f"covey snapshot restore {vm} --as copy")
        yield "snapshot", "copy"
        backup = self.back_up(vm)
        run(f"covey rm -f copy {vm}")
        run(f"covey backup restore {backup}")
        yield "backup", vm

    def test_vms(self):
        self.serve()
        run("covey network create near --host-access")
        mounts = f"--volume /ref --volume /var --share {self.host}:/host --tmpfs /small --tmpfs /area:exec"
        start("control", f"--cpus 2 -m 512M --network near --network default {mounts}")
        run(f"covey exec control -- {FILL}")
        self.allows("control", list(ROWS))
        run("covey rm -f control")

        run(f"covey run --rm --volume ref:/ref busybox:latest {FILL}")
        for name, (options, rows) in VMS.items():
            start(name, options)
            for stage, vm in self.copies(name):
                self.forbids(vm, rows, stage)
                self.assertIn(NEAR, self.reads(vm, NEAR))
                if name == "strict":
                    self.assertEqual(self.reads(vm, "db.vm"), "rows")
                    self.has_half_a_cpu(vm, stage)

        run("covey vm set strict --egress closed")
        self.forbids("strict", ["egress", "other VM", "other VM's name"], "closed")
        start("offline", f"--network none --share {self.host}:/host:ro")
        self.forbids("offline", ["share", "egress", "other VM"], "alone")

    def test_containers(self):
        neighbour = {"volumes": ["ref:/ref", f"{self.host}:/host:ro"], "networks": ["inner"]}
        services = {
            name: {"image": "busybox", "container_name": name, "command": "sleep 1800"} | options
            for name, options in (("box", BOX), ("neighbour", neighbour))
        }
        project = {"services": services, "volumes": {"ref": {}, "fresh": {}}, "networks": {"inner": {"internal": True}}}
        compose = f"docker compose -p limits -f {self.write('compose.yaml', json.dumps(project))}"

        def check(vm, stage):
            self.forbids(vm, BOX_ROWS, stage)
            self.assertIn(NEAR, self.reads(vm, NEAR))
            self.has_half_a_cpu(vm, stage)

        run(f"{compose} run --rm neighbour {FILL}")
        run(f"{compose} up --no-start box")
        run(f"covey vm set box {RATES} --egress {NEAR}")
        run(f"{compose} up -d box")
        check("box", "alone")

        run("covey fork box --name copy")
        check("copy", "fork")
        run("covey rm -f copy")
        run(f"covey backup restore {self.back_up('box')} --as copy --keep egress")
        check("copy", "backup")
        run("covey rm -f copy")

        run(f"{compose} up -d --force-recreate box")
        check("box", "recreated")

        run(f"{compose} up -d neighbour")
        run("docker restart box")
        self.assertEqual(kernels("box", "neighbour"), 1)
        check("box", "shared")
        self.forbids("neighbour", [*CONTAINER_DEFAULTS, "share", "egress"], "shared")

        run("docker create --name sidecar --network container:box busybox sleep 1800")
        self.assertIn("another container's network", run("covey vm set sidecar --egress closed", code=1))
        run("docker rm sidecar")

    def test_a_viewer_sees_no_value(self):
        run("covey vm create --no-start --name holder -e PASSWORD=hunter2 busybox:latest")
        run("covey tenant set default --allow all")

        def seen_by(role):
            token = run(f"covey token create {role} --role {role}")
            self.addCleanup(run, f"covey token rm {role}")
            remote = os.environ | {"COVEY_HOST": "https://localhost:7443", "COVEY_TOKEN": token}
            calls = ("vm inspect holder", "ps -a", "events")
            return "".join(run(f"covey {call} -o json", env=remote) for call in calls)

        self.assertIn("hunter2", seen_by("operator"))
        seen = seen_by("viewer")
        self.assertIn("PASSWORD", seen)
        self.assertNotIn("hunter2", seen)
