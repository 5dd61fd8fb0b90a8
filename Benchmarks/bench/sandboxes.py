"""The E2B SDK against Covey's own ways to do the same."""

import json
import os
import random
import subprocess
from contextlib import ExitStack
from pathlib import Path

from .defaults import default_daemon
from .figures import Figure, against

HERE = Path(__file__).parent


def sdk_python() -> str:
    python = HERE.parents[1] / ".build/sandboxes/bin/python"
    if not python.exists():
        raise SystemExit("error: the E2B SDK is missing; ./test installs it")
    return str(python)


def sandbox_trust(_: None, rounds: int, programs: str) -> list[Figure]:
    """The start of a sandbox without secrets, on a daemon that installs the proxy's CA at boot and on one that does not."""
    seen: dict[str, list[float]] = {"boot": [], "on-demand": []}
    with ExitStack() as stack:
        clients = {}
        for name in seen:
            daemon = stack.enter_context(default_daemon(programs, images=["dev"], settings={"COVEY_GUEST_EGRESS_CA": name}))
            variables = json.loads(daemon.run("e2b", "env", "-o", "json")) | {"PATH": os.defpath}
            command = [*daemon.enter, sdk_python(), "-P", f"{HERE}/trust_client.py"]
            clients[name] = stack.enter_context(
                subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            )
        # The first starts build a boot template, and are not counted.
        warm_up = 6
        for name in [*seen] * warm_up + random.Random(0).sample([*seen] * 10 * rounds, 20 * rounds):
            client = clients[name]
            assert client.stdin and client.stdout
            print(file=client.stdin, flush=True)
            seen[name].append(float(client.stdout.readline()))
    return [against("sandbox-trust", seen["boot"][warm_up:], seen["on-demand"][warm_up:], "ms", "without the CA")]


def sandboxes(_: None, rounds: int, programs: str) -> list[Figure]:
    """Runs sandbox_client.py, which says what is measured, beside a daemon that has the image dev."""
    python = sdk_python()
    with default_daemon(programs, images=["dev"]) as daemon:
        variables = json.loads(daemon.run("e2b", "env", "-o", "json"))
        assert daemon.process
        command = [*daemon.enter, python, "-P", f"{HERE}/sandbox_client.py", str(rounds), str(daemon.process.pid)]
        environment = variables | {"COVEY_HOST": f"unix:{daemon.socket}", "PATH": f"{programs}:{os.defpath}"}
        seen = json.loads(subprocess.check_output(command, env=environment, timeout=3000))
    return [
        against("sandbox-create", seen["create"], seen["cold"], "ms", "cold boot"),
        against("sandbox-command", seen["command"], seen["http"], "ms", "the HTTP API"),
        against("sandbox-file", seen["large"], seen["small"], "MiB", "the daemon's peak with 64 MiB"),
    ]
