"""300 sandboxes, 10 at a time, across a kill of the daemon."""

import os
import re
import statistics
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from e2b import Sandbox
from support import Case, covey, eventually, restart_daemon

# The daemon is under test, and this image takes the least CPU time to start.
IMAGE = "busybox"


def uses_boot_template():
    with Sandbox.create(IMAGE) as box:
        return '"template"' in covey("vm", "timeline", box.sandbox_id, "-o", "json")


class Churn(Case):
    def test_none_is_left_and_memory_stays_level(self):
        # Under emulation, ten cold boots at a time leave too little CPU to build it.
        eventually(uses_boot_template)
        restarting, restarted, pids, memory = threading.Event(), threading.Event(), [], {}

        def use(number, key):
            with Sandbox.create(IMAGE, timeout=120, idempotency_key=key, request_timeout=300) as box:
                box.files.write("/tmp/n", str(number))
                self.assertEqual(box.commands.run("cat /tmp/n", shell=["/bin/sh", "-c"]).stdout, str(number))

        def step(number):
            if number == 50:
                restarting.set()
                pids.append(restart_daemon())
                restarted.set()
            was_before = not restarted.is_set()
            try:
                use(number, f"first-{number}")
            except Exception:
                if not (was_before and restarting.is_set()):
                    raise
                # The first sandbox is left to its timeout.
                restarted.wait(300)
                use(number, f"second-{number}")
            if pids:
                memory[number] = int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pids[0]}/status").read_text())[1])

        with ThreadPoolExecutor(10) as pool:
            list(pool.map(step, range(300)))
        eventually(lambda: covey("ps", "-aq") == "")
        early, late = (statistics.median(memory[n] for n in range(start, start + 40)) / 1024 for start in (120, 250))
        files = len(os.listdir(f"/proc/{pids[0]}/fd"))
        print(f"the daemon had {early:.1f} MiB around sandbox 140, {late:.1f} MiB around 270, and {files} open files")
        self.assertLess(late, early * 1.15)
        self.assertLess(files, 150)
