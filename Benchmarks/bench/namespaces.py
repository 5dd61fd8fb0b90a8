"""Network namespaces that have no link to the host."""

import ctypes
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CLONE_NEWNET = 0x40000000
# The words before a command that is to run in a new namespace, which has none of the host's settings.
CREATE = ["unshare", "--net", str(Path(__file__).resolve().parents[2] / "scripts/reset-network")]


@contextmanager
def namespace() -> Iterator[int]:
    """The pid of a process whose network has only loopback. It ends with the runner at the latest."""
    command = [*CREATE, "sh", "-c", "ip link set lo up && echo && exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        if not holder.stdout or not holder.stdout.readline():
            raise SystemExit("error: cannot create a network namespace")
        yield holder.pid


@contextmanager
def inside(pid: int) -> Iterator[None]:
    """Puts this thread in a process's network, and with it the sockets, threads and processes that it creates."""
    with open("/proc/thread-self/ns/net", "rb") as own, open(f"/proc/{pid}/ns/net", "rb") as other:
        switch(other.fileno())
        try:
            yield
        finally:
            switch(own.fileno())


def switch(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
