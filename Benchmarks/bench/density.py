"""What many VMs cost the daemon, a listing and the next VM's network."""

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

from .defaults import default_daemon
from .figures import Figure, alone, percentiles
from .forks import timed, until
from .stores import milliseconds

# Each holds one of the 4,092 addresses of the default network, a /20.
STOPPED = 1000
BATCH = 250
RUNNING = 200


def stopped_vms(_: None, rounds: int, programs: str) -> list[Figure]:
    """With 1,000 stopped VMs: `covey ps -a` against `covey version`, and then the daemon's memory after 12 s of idling."""
    with default_daemon(programs) as daemon:
        assert daemon.process is not None
        try:
            for batch in range(STOPPED // BATCH):
                options = ["--no-start", "--count", str(BATCH), "--name", f"batch{batch}"]
                daemon.run("run", "-d", *options, "busybox", limit=300)
            until("all VMs are stopped", lambda: daemon.run("ps", "-a").count(" stopped ") == STOPPED)
            # The daemon is still finishing their operations.
            time.sleep(5)
            pairs = [(timed(daemon, "ps", "-a")[0], timed(daemon, "version")[0]) for _ in range(4 * rounds)]
            # The daemon returns free memory to the kernel every ten seconds.
            time.sleep(12)
            status = Path(f"/proc/{daemon.process.pid}/status").read_text(encoding="utf-8")
        finally:
            # None of the VMs runs, so removing the daemon's directory removes them, and much sooner than the API.
            daemon.process.terminate()
            daemon.process.wait()
    memory = {name: int(size) / 1024 for name, size in re.findall(r"(\w+):\s+(\d+) kB", status)}
    listings, versions = zip(*pairs, strict=True)
    return [
        *percentiles("ps-1000", listings, versions, "covey version", goal="at most 5"),
        alone("memory-1000-resident", [memory["VmRSS"]], "MiB", goal="at most 100"),
        alone("memory-1000-anonymous", [memory["RssAnon"]], "MiB"),
    ]


def interfaces(_: None, rounds: int, programs: str) -> list[Figure]:
    """Adding one VM's tap and firewall entries beside those of 200 others. Reference: beside one other."""
    with tempfile.TemporaryDirectory(prefix="covey-bench-") as directory:
        command = [f"{programs}/covey-bench", "interfaces", directory, str(RUNNING), str(4 * rounds)]
        times = json.loads(subprocess.check_output(command, timeout=600))
    return percentiles(f"interface-{RUNNING}", milliseconds(times["many"]), milliseconds(times["few"]), "one other VM")
