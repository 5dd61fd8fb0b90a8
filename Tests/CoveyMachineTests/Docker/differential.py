"""Runs generated sequences on Covey and on the builder's dockerd, and compares what they print and leave.

COVEY_SEED chooses the sequences, and COVEY_SEQUENCES says how many. python -m differential SEED… runs single ones.
"""

import difflib
import json
import os
import queue
import re
import shlex
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sequences import DIRECTORIES, IMAGE, RIGHTS, ROOT, Sequence, Step
from support import HERE, Case, eventually, run

# The differences that are meant, as the manual lists them, and how a comparison allows for each.
MEANT = {
    "a container that writes to the mounts of two VMs, or does not fit": "both engines get the remedy, and a new try",
    "a container that reads the volumes of two VMs": "one that stays gets the remedy too, and a job is compared",
    "locks in a bind mount of two groups, or on a file that was open before its writer joined": "they are not compared after a warning",
    "locks in a bind mount that no running container writes to": "they are not compared",
    "`update --memory`": "a container is stopped for it",
    "`cp` into a paused container": "it is not generated",
    "the default network": "only containers on other networks look up names",
    "an empty volume with `o=bind`": "the image has no files at the mount points",
}

LOOK = RIGHTS + """
echo "may have $(cat /sys/fs/cgroup/pids.max) processes"
for mount in /m?; do
    [ -d "$mount" ] || continue
    if mount -o remount,rw "$mount" 2>&-; then echo "mount $mount can be remounted"; fi
    df -k "$mount" | awk '$2 == 8192 { print "mount " $6 " has 8M" }'
    find "$mount" -mindepth 1 | sort | sed 's/^/mount has /'
    grep -r . "$mount" 2>&- | sort | sed 's/^/mount reads /'
    if touch "$mount/.try" 2>&-; then rm "$mount/.try"; echo "mount $mount is writable"; fi
    for file in $(find "$mount" -name lock | sort); do lock "$file"; echo "mount locks $file $?"; done
done
echo "holds $(stat -c %s /held/data 2>&-) as $(id -u):$(id -g), and runs $(pidof sleep | wc -w)"
[ "$1" = 0 ] || echo "limit $(cat /sys/fs/cgroup/memory.max)"
shift
for name; do echo "resolves $name $(nslookup -type=a "$name." 127.0.0.11 2>&- | grep -c ^Name)"; done
"""


class Engine:
    def __init__(self, environment, root, file):
        self.environment = os.environ | environment
        self.root = root
        self.file = file

    def docker(self, *words, text=""):
        def place(word):
            return word.replace(ROOT, self.root).replace("@FILE@", str(self.file))

        line = ["docker", *map(place, words)]
        options = {"capture_output": True, "text": True, "timeout": 600, "env": self.environment}
        return subprocess.run(line, input=place(text), check=False, **options)

    def listed(self, *words):
        done = self.docker(*words)
        assert done.returncode == 0, done
        return sorted(done.stdout.split())

    def perform(self, step):
        """The lines to compare, and standard error."""
        done = self.docker(*step.words, text=step.input)
        if step.settles:
            eventually(lambda: self.has_settled(step.settles))
        return [f"$ {step}", *done.stdout.splitlines() * step.speaks, f"[{done.returncode}]"], done.stderr

    def has_settled(self, name):
        """Whether a container has exited for good, or runs again."""
        state, restarts = self.docker("inspect", "-f", "{{.State.Status}} {{.RestartCount}}", name).stdout.split()
        return state == "exited" or (state == "running" and restarts != "0")

    def look(self, names, hidden):
        """What is left, and what each container sees, without the lines that begin as in `hidden`."""
        lines = [f"volumes {self.listed('volume', 'ls', '-q')}"]
        ids = self.listed("ps", "-aq")
        containers = json.loads(self.docker("inspect", *ids).stdout) if ids else []
        for container in sorted(containers, key=lambda container: container["Name"]):
            name, state = container["Name"][1:], container["State"]
            mounts = sorted((mount["Destination"], mount["Type"], mount["RW"]) for mount in container["Mounts"])
            networks = sorted(container["NetworkSettings"]["Networks"])
            lines.append(f"{name}: {state['Status']} {state['ExitCode'] * (state['Status'] != 'created')} {networks}")
            lines.append(f"{name}: mounted {[mount for mount in mounts if mount[1] != 'tmpfs']}")
            lines.append(f"{name}: restarts {container['HostConfig']['RestartPolicy']['Name'] or 'no'}")
            if state["Status"] == "running":
                is_limited = int(0 < container["HostConfig"]["Memory"] <= 256 << 20)
                done = self.docker("exec", name, "sh", "-c", LOOK, "sh", str(is_limited), *names * bool(networks))
                lines += [f"{name}: {line}" for line in done.stdout.splitlines()]
        return [line for line in lines if not any(re.match(pattern, line) for pattern in hidden)]

    def clear(self):
        for kind, remove in (("ps -aq", "rm -fv"), ("volume ls -q", "volume rm")):
            if found := self.listed(*kind.split()):
                self.listed(*remove.split(), *found)
        self.listed("network", "prune", "-f")


def allowances(root):
    """The lines of a look that may differ, by what Covey says of its containers."""
    hidden = []
    vms = json.loads(run("covey ps -o json"))["items"]
    shares = [(vm["metadata"]["name"], share) for vm in vms for share in vm["spec"].get("shares", [])]
    written = [Path(share["hostPath"]) for _, share in shares if not share["readOnly"]]
    for name, share in shares:
        for directory in DIRECTORIES:
            file = Path(root, directory, "lock")
            if file.is_relative_to(share["hostPath"]) and not any(map(file.is_relative_to, written)):
                hidden.append(f"{name}: mount locks {share['path']}/{file.relative_to(share['hostPath'])} ")
    for vm in vms:
        conditions = [condition["type"] for condition in vm["status"]["conditions"]]
        assert "VolumeCopies" not in conditions, f"{vm['metadata']['name']} is no job, and reads copies"
        if "SeparateLocks" in conditions:
            hidden.append(r"\S+ mount locks ")
    return hidden


def remedy(step, error):
    """The steps that Covey's refusal asks for, and the step again; none if it has not refused."""
    found = re.search(r"try again: (docker stop [-\w ]+) && (docker start [-\w ]+)", error)
    if not found:
        return []
    steps = [Step(shlex.split(command)[1:]) for command in found.groups()]
    if step.words[:2] == ["run", "-d"]:
        steps.append(Step(["rm", step.words[3]]))
    return steps


class Differential(Case):
    seeds = ()
    port = 12374

    def setUp(self):
        super().setUp()
        run("docker pull busybox")
        # The classic builder starts the builder's VM and its dockerd.
        run("docker build", self.write("Dockerfile", "FROM busybox\n").parent, env=os.environ | {"DOCKER_BUILDKIT": "0"})
        file = self.write("copied", "copied\n")
        self.covey = Engine({}, str(self.directory / "root"), file)
        self.dockerd = Engine({}, "/srv/root", file)
        self.connect_dockerd()
        script = f"""
            cd {self.directory}; mkdir -p image/bin image/etc
            cp /bin/busybox image/bin/; chroot image /bin/busybox --install -s /bin
            musl-gcc -static -o image/bin/lock {HERE}/lock.c
            printf '%s\\n' root:x:0:0::/:/bin/sh postgres:x:70:70::/:/bin/sh >image/etc/passwd
            printf '%s\\n' root:x:0: postgres:x:70: >image/etc/group
            tar -C image -cf image.tar .
        """
        run("sh -ec", script)
        for engine in (self.covey, self.dockerd):
            engine.listed("import", "-c", "ENV PATH=/bin", str(self.directory / "image.tar"), IMAGE)

    def prepare(self):
        script = 'rm -rf "$1"; for path in $2; do mkdir -pm 777 "$1/$path"; : >"$1/$path/lock"; done'
        self.covey.clear()
        self.clear_dockerd()
        for engine, shell in ((self.covey, "sh -ec"), (self.dockerd, "covey exec covey-builder -- sh -ec")):
            run(shell, script, "sh", engine.root, " ".join(DIRECTORIES))

    def clear_dockerd(self):
        """dockerd can go on counting the mounts of containers that are gone, until it restarts."""
        try:
            self.dockerd.clear()
        except AssertionError as error:
            if "volume has active mounts" not in str(error):
                raise
            print("restarting dockerd")
            run("covey vm restart covey-builder")
            self.connect_dockerd()
            self.dockerd.clear()

    def connect_dockerd(self):
        self.port += 1
        self.background(f"covey port-forward covey-builder {self.port}:/run/docker.sock")
        self.dockerd.environment["DOCKER_HOST"] = f"tcp://127.0.0.1:{self.port}"
        eventually(lambda: self.dockerd.docker("version").returncode == 0)

    def lead(self, steps, names, follower):
        """Runs the steps on Covey, and passes on those that took effect."""
        lines = []
        for step in steps:
            if not step.words:
                hidden = allowances(self.covey.root)
                follower.put(lambda hidden=hidden: self.dockerd.look(names, hidden))
                lines += self.covey.look(names, hidden)
                continue
            result, error = self.covey.perform(step)
            # A container has up to three mounts, and each can be the reason for a refusal.
            for _ in range(3):
                if not (extra := remedy(step, error)):
                    break
                print(f"refused: {error.strip()}")
                for each in extra:
                    # dockerd has not been sent the refused step, and so has nothing to remove.
                    if each.words[0] != "rm":
                        follower.put(lambda each=each: self.dockerd.perform(each) and [])
                    self.covey.listed(*each.words)
                result, error = self.covey.perform(step)
            if result[-1] != "[0]":
                self.errors.append(f"{step}\n{error}")
            follower.put(lambda step=step: self.dockerd.perform(step)[0])
            lines += result
        return lines

    def difference(self, seed):
        sequence = Sequence(seed)
        names = sorted({name for some in sequence.names for name in some if name})
        self.errors = []
        self.prepare()
        follower = queue.Queue()
        with ThreadPoolExecutor(1) as pool:
            theirs = pool.submit(lambda: [line for job in iter(follower.get, None) for line in job()])
            try:
                ours = self.lead(sequence.steps, names, follower)
            finally:
                follower.put(None)
        if ours == theirs.result():
            return ""
        lines = difflib.unified_diff(theirs.result(), ours, "dockerd", "Covey", n=10_000, lineterm="")
        return "\n".join([*(line for line in lines if re.match(r"[-+]| [$\[]", line)), "Covey's errors:", *self.errors])

    def test_sequences_agree(self):
        first = int(os.environ.get("COVEY_SEED", "0"))
        for seed in self.seeds or range(first, first + int(os.environ.get("COVEY_SEQUENCES", "10"))):
            with self.subTest(seed=seed):
                found = self.difference(seed)
                print(f"sequence {seed}: {'differs' if found else 'agrees'}\n{found}".strip(), flush=True)
                self.assertFalse(bool(found), f"sequence {seed} differs\n{found}")

    def test_the_manual_lists_the_same_differences(self):
        manual = (HERE / "../../../docs/DOCKER.md").read_text()
        table = manual.split("### Mounts, names and limits")[1].split("\n#")[0]
        self.assertEqual(re.findall(r"^\| ([^|]+) \|", table, re.MULTILINE), list(MEANT))


if __name__ == "__main__":
    Differential.seeds = [int(seed) for seed in sys.argv[1:]]
    unittest.main(argv=[sys.argv[0], "Differential.test_sequences_agree"])
