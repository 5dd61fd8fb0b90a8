"""What the tests with a real daemon share. They need COVEY, the program, and COVEY_HOST."""

import os
import subprocess
import time

# A guest without KVM on a busy host is slow.
PATIENCE = 180


def covey(*arguments):
    return subprocess.check_output([os.environ["COVEY"], *arguments], text=True, timeout=PATIENCE)


def authorization(name, role):
    return {"Authorization": f"Bearer {covey('token', 'create', name, '--role', role).strip()}"}


def eventually(what, holds):
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, f"not seen: {what}"
        time.sleep(0.1)
