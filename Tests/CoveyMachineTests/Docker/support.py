"""Runs stock clients against the daemon in DOCKER_HOST and COVEY_HOST."""

import json
import os
import shlex
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
SOCKET = os.environ["DOCKER_HOST"].removeprefix("unix://")
REGISTRY = os.environ["REGISTRY"]


def run(line, *more, code=0, timeout=900, **options):
    """Standard output, or standard error if the command is to fail."""
    options.setdefault("input", "")
    done = subprocess.run(
        [*shlex.split(line), *more], capture_output=True, text=True, timeout=timeout, check=False, **options
    )
    assert done.returncode == code, f"{line} {more}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
    return (done.stderr if code else done.stdout).strip()


def eventually(check):
    deadline = time.monotonic() + 180
    while True:
        try:
            result = check()
            assert result
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


def fetch(port, path="/"):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}{path}", timeout=60) as response:
        return response.read().decode().strip()


def diagnose(name):
    """The state of a VM that does not answer, from its record to the threads of its VMM and virtiofsd."""
    script = """
        covey vm explain "$1"
        covey logs --console "$1" | tail -n 5
        timeout 20 covey exec "$1" -- sh -c 'ip -o -4 address; grep eth /proc/net/dev'
        ip -4 neighbour
        bridge link
        ip -o -s link show up type tun | tr -s ' '
        id=$(covey vm inspect "$1" -o json | jq -r .metadata.id)
        for pid in $(grep -ls "$id" /proc/[0-9]*/cgroup | cut -d/ -f3); do
            ps -L -o comm=,stat=,time=,wchan= "$pid" | xargs
        done
    """
    return run("sh -c", f"exec 2>&1; {script}", "sh", name)


def inspect(name):
    return json.loads(run("docker inspect", name))[0]


def sh(name, script, **options):
    return run("docker exec", name, "sh", "-c", script, **options)


def kernels(*names):
    """How many kernels the containers run in."""
    return len({(inspect(name).get("SharedKernel") or {"Id": name})["Id"] for name in names})


def kill_daemon(*wrapper):
    """Has the daemon killed, and a new one started under a command."""
    draft = Path.home() / "draft"
    draft.write_text("".join(f"{word}\n" for word in wrapper))
    request = draft.rename(Path.home() / "kill-daemon")
    eventually(lambda: not request.exists() and run("docker version"))


def add_images(*names):
    for name in set(names) - set(run("covey images -q").split()):
        if name.startswith("python"):
            run(f"covey image register {name} {os.environ['FIXTURES']}/{name} --init none")
        else:
            run(f"covey image pull --plain-http {REGISTRY}/{name} --name {name}")


def clean_up():
    for name in run("covey ps -aq").split():
        if name != "covey-builder":
            subprocess.run(["covey", "rm", "-f", name], capture_output=True, timeout=120, check=False)
    run("docker volume prune -af")
    run("docker network prune -f")


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(clean_up)

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def background(self, line):
        process = self.enterContext(
            subprocess.Popen(shlex.split(line), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        )
        self.addCleanup(process.kill)
        return process
