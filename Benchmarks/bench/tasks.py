"""Tasks, and what metrics cost."""

import tempfile
import time

from .access import serving
from .daemon import Daemon
from .figures import Figure, against, alone
from .namespaces import inside, namespace
from .stores import bench, milliseconds


def task_run(daemon: Daemon, rounds: int, _: str) -> list[Figure]:
    """covey task run busybox true, from its start to its end. Reference: covey run --rm busybox true."""

    def timed(*verb: str) -> float:
        start = time.monotonic()
        daemon.run(*verb, "busybox", "true")
        return (time.monotonic() - start) * 1000

    pairs = [(timed("task", "run"), timed("run", "--rm")) for _round in range(2 * rounds)]
    return [against("task-run", [pair[0] for pair in pairs], [pair[1] for pair in pairs], "ms", "run --rm", goal="1.1")]


def task_rate(_: None, rounds: int, programs: str) -> list[Figure]:
    """The first 500 of 1,000 and of 10,000 queued tasks, with the simulated driver and SQLite, all files in memory."""

    def rate(queued: int, node: str = "agent") -> float:
        with tempfile.TemporaryDirectory(prefix="covey-bench-", dir="/dev/shm") as directory:
            return float(bench(programs, "task-rate", directory, str(queued), node)["rate"][0])

    pairs = [(rate(1000), rate(10000)) for _round in range(min(rounds, 3))]
    short, long = ([1000 / pair[index] for pair in pairs] for index in (0, 1))
    return [
        alone("task-rate", [pair[0] for pair in pairs], "/s", goal="200", better="more"),
        alone("task-rate-controller", [rate(1000, "none") for _pair in pairs], "/s", better="more"),
        against("task-time-10000", long, short, "ms", "1,000 queued", goal="1"),
    ]


def metrics(_: None, rounds: int, programs: str) -> list[Figure]:
    """A read of a VM with a token, from a daemon with http.listen. Reference: a daemon without, which records none."""
    limits = {"COVEY_API_LIMITS_READS": "100000"}
    with (
        namespace() as network,
        serving(programs, network, 7443, **limits) as off,
        serving(programs, network, 7444, COVEY_HTTP_LISTEN="127.0.0.1:7480", **limits) as on,
        inside(network),
    ):
        times = bench(programs, "compare-reads", *on, *off, str(rounds))
    return [against("metrics-read", milliseconds(times["ours"]), milliseconds(times["other"]), "ms", "no metrics", goal="1.03")]
