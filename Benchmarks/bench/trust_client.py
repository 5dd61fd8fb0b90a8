"""Prints the milliseconds from Sandbox.create() to the end of a first command, once for each line of its input."""

import sys
import time

from e2b import Sandbox  # type: ignore[import-not-found]

for _ in sys.stdin:
    start = time.monotonic()
    with Sandbox.create("dev") as sandbox:
        sandbox.commands.run("true")
        taken = time.monotonic() - start
    # The clean-up after a deletion would disturb the next start.
    time.sleep(1)
    print(1000 * taken, flush=True)
