"""What a container may not do, alone and in a shared VM, and Docker's meaning of its commands."""

import json

from support import Case, eventually, inspect, kernels, run, sh

DEFAULT = "00000000a80425fb"
NONE = "0" * 16
ALL = "000001ffffffffff"
CAPABILITIES = "grep CapEff /proc/self/status | cut -f2"
# Prints the name of each attempt that succeeds.
ATTEMPTS = """
    exec 2>/dev/null
    try() { name=$1; shift; sh -c "$*" >/dev/null && echo $name; }
    try remount 'mount -o remount,rw /d'
    try mount 'mount -t tmpfs none /mnt && umount /mnt'
    try disks 'ls /dev/vd*'
    try node 'mknod /dev/own b $(tr : " " </sys/block/vda/dev) && head -c 1 /dev/own'
    try sysctl 'echo 60 >/proc/sys/vm/swappiness'
    try cgroup 'echo max >/sys/fs/cgroup/pids.max'
    try firmware 'ls /sys/firmware/*'
    try namespace 'unshare -U true'
    try link 'ip link set lo mtu 60000 && ip link set lo mtu 65536'
    rm -f /dev/own; true
"""


def setUpModule():
    run("docker pull busybox")


def start(name, options, command="sleep 900"):
    run(f"docker run -d --name {name} {options} busybox {command}")


def of_command(name):
    """The capabilities of the container's command."""
    return sh(name, "grep CapEff /proc/$(pidof sleep)/status | cut -f2")


class Shared(Case):
    def test_members_have_dockers_defaults(self):
        start("first", "-v data:/d")
        self.assertEqual(of_command("first"), DEFAULT)
        health = f"--health-interval 2s --health-cmd '{CAPABILITIES} >/tmp/checked'"
        start("reader", f"-v data:/d:ro {health}")
        self.assertEqual(kernels("first", "reader"), 1)
        self.assertEqual(of_command("reader"), DEFAULT)
        self.assertEqual(eventually(lambda: sh("reader", "cat /tmp/checked")), DEFAULT)
        for name in ("first", "reader"):
            self.assertEqual(sh(name, f"{CAPABILITIES}; {ATTEMPTS}"), DEFAULT)
            sh(name, "echo logged >/proc/1/fd/1")
        self.assertEqual(sh("reader", "pidof sleep | wc -w; touch /d/x 2>&- || echo refused").split(), ["1", "refused"])
        self.assertEqual(run("docker exec --privileged reader sh -c", CAPABILITIES), ALL)

    def test_a_container_without_mounts_is_confined_once_it_is_joined(self):
        start("first", "")
        self.assertEqual(sh("first", CAPABILITIES), ALL)
        start("sidecar", "--network container:first")
        self.assertEqual(sh("first", f"{CAPABILITIES}; {ATTEMPTS}"), DEFAULT)
        run("docker restart first")
        self.assertEqual(of_command("first"), DEFAULT)
        self.assertEqual(sh("first", ATTEMPTS), "")

    def test_options_change_what_a_member_has(self):
        start("first", "-v data:/d")
        cases = {
            "--cap-drop ALL": (f"{CAPABILITIES}; {ATTEMPTS}", NONE),
            "--cap-add net_admin": (ATTEMPTS, "link"),
            "--pid container:first": (ATTEMPTS, ""),
            "--privileged": (f"{CAPABILITIES}; mount -t tmpfs none /mnt && ls /dev/vd* >/dev/null", ALL),
            "--security-opt no-new-privileges": ("grep NoNewPrivs /proc/self/status | cut -f2", "1"),
            "--device /dev/kmsg:/dev/kmsg:r": ("ls /dev/kmsg; (echo >/dev/kmsg) 2>&- || echo no", "/dev/kmsg\nno"),
            "--pids-limit 5": ("(for n in 1 2 3 4 5; do sleep 9 & done) 2>&- || echo refused", "refused"),
        }
        for options, (script, expected) in cases.items():
            with self.subTest(options):
                self.assertEqual(run(f"docker run --rm -v data:/d:ro {options} busybox sh -c", script), expected)

    def test_a_tmpfs_volume_has_one_size_for_all(self):
        run("docker volume create -o type=tmpfs -o device=tmpfs -o o=size=4m,noexec small")
        fill = "dd if=/dev/zero of=/d/$(hostname) bs=1M count=3"
        start("first", "-v small:/d")
        sh("first", fill)
        start("second", "-v small:/d")
        self.assertIn("No space left", sh("second", fill, code=1))
        sh("second", "rm /d/second; echo '#!/bin/sh' >/d/x; chmod +x /d/x; /d/x", code=126)

    def test_a_sidecar_with_a_bind_mount_joins_a_container_without_mounts(self):
        file = self.write("note", "from the host")
        for _ in range(3):
            # Until a boot template exists.
            run("docker run --rm busybox true")
        start("web", "")
        seen = run(f"docker run --rm --network container:web -v {self.directory}:/b busybox cat /b/{file.name}")
        self.assertEqual(seen, "from the host")


class Alone(Case):
    def test_restrictions_survive_a_fork_a_restart_and_a_restore(self):
        limits = "--read-only --pids-limit 50 --ulimit nofile=100 --tmpfs /t:size=1m --network none"
        start("one", f"-m 128m --cap-drop ALL --security-opt no-new-privileges {limits}")
        script = f"""
            {CAPABILITIES}; grep NoNewPrivs /proc/self/status | cut -f2; cat /sys/fs/cgroup/pids.max; {ATTEMPTS}
            for attempt in 'touch /x' 'mount -o remount,rw /' 'ulimit -n 200' 'head -c 2000000 /dev/zero >/t/x'; do
                sh -c "$attempt" && echo "$attempt"
            done; true
        """
        run("covey fork one")
        run("docker restart one")
        password = self.write("password", "secret")
        run(f"covey backup store add local {self.directory}/repo --password-file {password}")
        self.addCleanup(run, "covey backup store rm local")
        run(f"covey backup restore {run('covey backup create -q one')} --as copy")
        run("covey start copy")
        for name in ("one", "one-1", "copy"):
            self.assertEqual(run("covey exec", name, "--", "sh", "-c", script).split(), [NONE, "1", "50"], name)

    def test_nocopy_leaves_a_volume_empty(self):
        self.assertEqual(run("docker run --rm -v fresh:/var:nocopy busybox ls -A /var"), "")


class Words(Case):
    def test_exec_and_commit(self):
        loop = "n=0; while :; do n=$((n + 1)); echo $n >/.n; mv /.n /a; echo $n >/.n; mv /.n /z; done"
        start("busy", "", f"sh -c '{loop}'")
        self.assertEqual(len(run("docker exec busy printf %s", *["x" * 65536] * 24)), 24 * 65536)
        self.assertEqual(run("docker exec busy sh -c 'echo $#' sh", *["x"] * 20000), "20000")
        line = run("sh -c", "docker exec busy /etc/passwd; echo $?")
        self.assertRegex(line, r'^OCI runtime exec failed: .*"/etc/passwd": permission denied.*\s+126$')
        run("docker commit busy saved")
        self.addCleanup(run, "docker rmi saved")
        self.assertEqual(inspect("busy")["State"]["Status"], "running")
        first, last = map(int, run("docker run --rm saved cat /a /z").split())
        self.assertIn(first - last, (0, 1))

    def test_a_recreation_keeps_what_was_restricted(self):
        def up(word):
            service = {"image": "busybox", "command": "sleep 900", "cap_drop": ["ALL"], "environment": {"WORD": word}}
            run("docker compose -p shop -f - up -d", input=json.dumps({"services": {"app": service}}))
            return json.loads(run("covey vm inspect -o json shop-app-1"))

        up("one")
        run("covey vm set shop-app-1 --egress closed")
        old = up("one")
        new = up("two")
        self.assertNotEqual(new["metadata"]["id"], old["metadata"]["id"])
        self.assertEqual(new["spec"]["egress"], old["spec"]["egress"])
        self.assertEqual(of_command("shop-app-1"), NONE)
