"""Docker's CLI and builds."""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from .defaults import default_daemon
from .figures import Figure, against

DOCKERFILE = """FROM base
ARG ROUND
COPY . /src
RUN head -c 4000000 /dev/urandom | gzip >/data
RUN sha256sum /data >/sum
"""


def seconds(command: list[str], environment: dict[str, str]) -> float:
    start = time.monotonic()
    subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=900, check=True)
    return time.monotonic() - start


def docker_run(_: None, rounds: int, programs: str) -> list[Figure]:
    """`docker run --rm IMAGE true` and `covey run --rm IMAGE true` in turns, from a process's start to its end."""
    with default_daemon(programs) as daemon:
        script = Path(__file__).parents[2] / "scripts/debian13"
        subprocess.run([script, "fetch", f"{daemon.folder}/cli", "docker-cli"], check=True)
        daemon.run("image", "tag", "busybox", "base")
        docker = f"{daemon.folder}/cli/root/usr/bin/docker"
        environment = daemon.environment | {
            "DOCKER_HOST": f"unix://{daemon.root}/covey-docker.sock",
            "DOCKER_CONFIG": daemon.folder,
        }
        commands = [[docker, "run"], [daemon.covey, "run", "-m", "1G"], [daemon.covey, "run"]]
        commands += [[*command, "--volume", "data:/data"] for command in commands[:2]]
        # The first rounds build the boot templates.
        times = [
            [1000 * seconds([*command, "--rm", "base", "true"], environment) for command in commands]
            for _ in range(4 + 5 * rounds)
        ][4:]
    ours, same, default, with_room, without_room = map(list, zip(*times, strict=True))
    return [
        against("docker-run", ours, same, "ms", "covey run -m 1G"),
        against("docker-run.defaults", ours, default, "ms", "covey run"),
        against("docker-run.volume", with_room, without_room, "ms", "covey run -m 1G --volume"),
    ]


def build(_: None, rounds: int, programs: str) -> list[Figure]:
    """`covey build`, with its import, and buildx inside the running builder, in turns. Two steps miss the cache."""
    with default_daemon(programs, images=["covey-builder"]) as daemon:
        context = Path(daemon.folder, "context")
        context.mkdir()
        (context / "Dockerfile").write_text(DOCKERFILE)
        daemon.run("run", "--rm", "busybox", "true")
        daemon.run("image", "tag", "busybox", "base")
        # It leaves the base image in the builder, under a name that needs no mirror.
        (context / "First").write_text("FROM base\n")
        daemon.run("build", "-t", "base", "-f", f"{context}/First", str(context), limit=1200)
        daemon.run("cp", str(context), "covey-builder:/context")
        outside = [daemon.covey, "build", "-t", "app", str(context)]
        buildx = "/usr/libexec/docker/cli-plugins/docker-buildx"
        inside = [daemon.covey, "exec", "covey-builder", "--", buildx, "build", "/context"]
        ours, theirs = [], []
        for number in range(rounds):
            ours.append(seconds([*outside, f"--build-arg=ROUND=a{number}"], daemon.environment))
            theirs.append(seconds([*inside, f"--build-arg=ROUND=b{number}"], daemon.environment))
        daemon.run("rm", "-f", "covey-builder")
    return [against("build", ours, theirs, "s", "buildx in the builder")]


def rebuild(_: None, rounds: int, programs: str) -> list[Figure]:
    """`covey build` on Debian with and without a changed line, in turns. The root is on the file system of TMPDIR."""
    with default_daemon(programs, images=["covey-builder", "debian"], place=tempfile.gettempdir()) as daemon:
        context = Path(daemon.folder, "context")
        context.mkdir()
        (context / "Dockerfile").write_text("FROM base\nCOPY line /\n")
        (context / "line").touch()
        daemon.run("image", "tag", "debian", "base")
        words = ["build", "-t", "app", str(context)]
        daemon.run(*words, limit=1800)
        # IDs sort by age.
        size = max(Path(daemon.root).glob("images/*/root.ext4")).stat().st_blocks / 2048

        def used() -> float:
            os.sync()
            builder = sum(file.stat().st_blocks for file in Path(daemon.root).glob("vms/*/*")) * 512
            return (shutil.disk_usage(daemon.root).used - builder) / (1 << 20)

        def wait_for_packing() -> None:
            for _ in range(60):
                time.sleep(2)
                if not any(file.with_name("root.ext4").exists() for file in Path(daemon.root).glob("images/*/base.ext4")):
                    return

        changed, unchanged, added = [], [], []
        for number in range(rounds):
            before = used()
            (context / "line").write_text(f"{number}\n")
            changed.append(seconds([daemon.covey, *words], daemon.environment))
            wait_for_packing()
            added.append(used() - before)
            unchanged.append(seconds([daemon.covey, *words], daemon.environment))
        daemon.run("rm", "-f", "covey-builder")
    return [
        against("rebuild", changed, unchanged, "s", "an unchanged build"),
        against("rebuild-space", added, [size] * rounds, "MiB", "the image's disk"),
    ]
