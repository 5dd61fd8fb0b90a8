"""Starts, forks and a build while four busy loops compete for each core."""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

from support import Case, eventually, run

LOOPS_PER_CORE = 4
STARTS = 50
FORKS = 20


class Overload(Case):
    def start_loops(self, per_session=1):
        """The kernel's automatic groups give each session one share of the CPUs, and all VMs are in one session."""
        script = " & ".join(["while :; do :; done"] * per_session)
        for _ in range(LOOPS_PER_CORE * os.cpu_count() // per_session):
            loops = self.enterContext(subprocess.Popen(["timeout", "1700", "sh", "-c", script], start_new_session=True))
            self.addCleanup(loops.terminate)

    def test_starts(self):
        run("covey run --rm busybox true")
        self.start_loops()

        def start(number):
            command = ["covey", "run", "--rm", "busybox", "echo", str(number)]
            # With one share of the CPUs for all clients, they would arrive one by one, and not in a burst.
            return subprocess.run(
                command, capture_output=True, text=True, timeout=1200, check=False, start_new_session=True
            )

        with ThreadPoolExecutor(STARTS) as pool:
            results = list(pool.map(start, range(STARTS)))
        errors = [result.stderr for result in results if result.returncode]
        self.assertEqual([result.stdout for result in results], [f"{number}\n" for number in range(STARTS)], errors)
        self.assertTrue(any("its start is queued" in result.stderr for result in results))

    def test_forks(self):
        run(f"covey image register sshd {os.environ['FIXTURES']}/sshd --init none")
        serve = "mkdir -p /run/sshd; ssh-keygen -A; exec /usr/sbin/sshd -D -o HostKey=/etc/ssh/ssh_host_ed25519_key"
        run("covey run -d --wait ready -m 128M --name source sshd -- sh -c", serve)
        eventually(lambda: self.host_key("source"))
        install = 'mkdir -p /etc/covey/fork.d; cd /etc/covey/fork.d; echo "$0" >name; chmod +x name'
        run("covey exec source -- sh -c", install, "#!/bin/sh\nhostname >/hooked")
        # With a smaller share than that of two loops, 21 emulated VMs use all of it while they idle.
        self.start_loops(per_session=2)
        copies = run(f"covey fork source --count {FORKS}").split()
        keys = {self.host_key(name) for name in ["source", *copies]}
        self.assertEqual(len(keys), FORKS + 1)
        self.assertEqual([run(f"covey exec {name} -- cat /hooked") for name in copies], copies)
        run("covey rm -f source", *copies)

    def test_build(self):
        run("covey run --rm busybox true")
        run("covey image tag --force busybox base")
        self.start_loops()
        self.write("context/Dockerfile", "FROM base\nRUN echo built >/file\n")
        run(f"covey build -t built {self.directory}/context", timeout=1500)
        self.assertEqual(run("covey run --rm built cat /file"), "built")

    def host_key(self, name):
        key = run(f"covey exec {name} -- cat /etc/ssh/ssh_host_ed25519_key.pub")
        self.assertTrue(re.match(r"ssh-ed25519 \S+", key), key)
        return key.split()[1]
