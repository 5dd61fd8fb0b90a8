"""A daemon with the default configuration, in a network namespace that has no link to the host."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .daemon import Daemon
from .forks import until
from .networks import namespace


@contextmanager
def default_daemon(programs: str) -> Iterator[Daemon]:
    """Yields once the boot template is built, so that its build disturbs no measurement."""
    with namespace() as pid, Daemon(programs, namespace=pid, boot_templates=None, ssh_server=True) as daemon:
        log = Path(daemon.folder, "log")
        until("a boot template is built", lambda: b"boot template built" in log.read_bytes())
        # On a host that cannot provide networking, VMs start without it.
        if not daemon.start("probe")["status"].get("addresses"):
            raise SystemExit("error: VMs get no network on this host; `covey doctor` gives the reason")
        daemon.run("vm", "rm", "-f", "probe")
        yield daemon
