"""Runs Inspect's checks of its Docker sandbox, and writes each one's error or null: inspect_checks.py COMPOSE RESULT"""

import json
import sys
import traceback
from pathlib import Path

import anyio
from inspect_ai.util._sandbox import self_check
from inspect_ai.util._sandbox.docker.docker import DockerSandboxEnvironment


async def outcome(name, sandbox):
    try:
        await getattr(self_check, name)(sandbox)
    except Exception:  # noqa: BLE001
        return traceback.format_exc()[-2000:]
    return None


async def main(compose):
    await DockerSandboxEnvironment.task_init("checks", compose)
    sandboxes = await DockerSandboxEnvironment.sample_init("checks", compose, {})
    outcomes = {name: await outcome(name, sandboxes["default"]) for name in self_check.__all__}
    await DockerSandboxEnvironment.sample_cleanup("checks", compose, sandboxes, False)
    await DockerSandboxEnvironment.task_cleanup("checks", compose, True)
    return outcomes


if __name__ == "__main__":
    Path(sys.argv[2]).write_text(json.dumps(anyio.run(main, sys.argv[1])))
