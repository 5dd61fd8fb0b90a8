"""A daemon that is ready to be measured."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path

from .daemon import Daemon
from .forks import until
from .namespaces import namespace


@contextmanager
def default_daemon(
    programs: str,
    network: int | None = None,
    images: Sequence[str] = (),
    settings: dict[str, str] | None = None,
    place: str = "/tmp",
) -> Iterator[Daemon]:
    """Yields once the boot template is built, so that its build disturbs no measurement.

    `network` is the pid of a process whose network the daemon gets instead of a new one. `settings` are environment
    variables, such as listeners, that apply only in that network."""
    with (
        nullcontext(network) if network else namespace() as pid,
        Daemon(programs, pid, place=place, ssh_server=True, images=images, settings=settings) as daemon,
    ):
        log = Path(daemon.folder, "log")
        until("a boot template is built", lambda: b"boot template built" in log.read_bytes())
        # On a host that cannot provide networking, VMs start without it.
        if not daemon.start("probe")["status"].get("addresses"):
            raise SystemExit("error: VMs get no network on this host; `covey doctor` gives the reason")
        daemon.run("vm", "rm", "-f", "probe")
        yield daemon
