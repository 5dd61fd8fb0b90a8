"""The E2B SDK against Covey's own ways to do the same."""

import json
import os
import subprocess
from pathlib import Path

from .defaults import default_daemon
from .figures import Figure, against


def sandboxes(_: None, rounds: int, programs: str) -> list[Figure]:
    """Runs sandbox_client.py, which says what is measured, beside a daemon that has the image dev."""
    here = Path(__file__).parent
    python = here.parents[1] / ".build/sandboxes/bin/python"
    if not python.exists():
        raise SystemExit("error: the E2B SDK is missing; ./test installs it")
    with default_daemon(programs, images=["dev"]) as daemon:
        variables = json.loads(daemon.run("e2b", "env", "-o", "json"))
        assert daemon.process
        command = [*daemon.enter, str(python), "-P", f"{here}/sandbox_client.py", str(rounds), str(daemon.process.pid)]
        environment = variables | {"COVEY_HOST": f"unix:{daemon.socket}", "PATH": f"{programs}:{os.defpath}"}
        seen = json.loads(subprocess.check_output(command, env=environment, timeout=3000))
    return [
        against("sandbox-create", seen["create"], seen["cold"], "ms", "cold boot"),
        against("sandbox-command", seen["command"], seen["http"], "ms", "the HTTP API"),
        against("sandbox-file", seen["large"], seen["small"], "MiB", "the daemon's peak with 64 MiB"),
    ]
