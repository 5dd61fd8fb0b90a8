"""What Covey's bridge, tap and firewall cost, in a network namespace of our own."""
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from .daemon import Daemon
from .defaults import default_daemon
from .figures import Figure, against

# Runs in the namespace: seconds for so many bytes from or to a port of the machine.
MOVE = """
import socket, sys, time
host, port, count, sends = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4] == "send"
link = socket.create_connection((host, port), timeout=20)
piece, moved, start = bytes(1 << 18), 0, time.monotonic()
while moved < count:
    moved += link.send(piece) if sends else len(link.recv(1 << 18))
if sends:
    link.shutdown(socket.SHUT_WR)
    while link.recv(65536): pass
print(time.monotonic() - start)
"""

# Runs in the namespace: milliseconds of the median of 500 round trips of one byte on an open connection.
TURN = """
import socket, statistics, sys, time
link = socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=20)
link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
turns = []
for _ in range(500):
    start = time.monotonic()
    link.sendall(b"x")
    link.recv(1)
    turns.append((time.monotonic() - start) * 1000)
print(statistics.median(turns))
"""

SINK = 5001
SOURCE = 5002
ECHO = 5003
SERVERS = {SINK: "sh -c 'cat > /dev/null'", SOURCE: "cat /dev/zero", ECHO: "cat"}
BYTES = 64 << 20


class Server:
    """A VM that serves those ports, and the network namespace of its daemon."""

    def __init__(self, daemon: Daemon) -> None:
        self.daemon = daemon
        self.address = daemon.start("server")["status"]["addresses"][0]
        for port, program in SERVERS.items():
            daemon.run("exec", "-d", "server", "--", "sh", "-c", f"nc -ll -p {port} -e {program}")
        time.sleep(1)
        self.bridge = self.find(r"^\d+: ([^:@]+)", "link", "show", "type", "bridge")

    def run(self, *words: str) -> str:
        done = subprocess.run([*self.daemon.enter, *words], capture_output=True, text=True, timeout=120, check=False)
        if done.returncode != 0:
            raise SystemExit(f"error: {' '.join(words)}: {done.stderr.strip()[-500:]}")
        return done.stdout

    def find(self, pattern: str, *words: str) -> str:
        return str(re.findall(pattern, self.run("ip", "-o", *words))[0])

    def rate(self, port: int, direction: str) -> float:
        return BYTES / float(self.run("python3", "-c", MOVE, self.address, str(port), str(BYTES), direction)) / 1e6

    def round_trip(self) -> float:
        return float(self.run("python3", "-c", TURN, self.address, str(ECHO)))

    def time_set_up(self) -> tuple[float, float]:
        """Milliseconds of the stage `network` of a start, and of adding a tap with ip(8)."""
        stages = self.daemon.start("other")["status"]["timeline"]
        self.daemon.run("vm", "rm", "-f", "other", limit=120)
        start = time.monotonic()
        commands = ("tuntap add dev hand0 mode tap", f"link set hand0 master {self.bridge}", "link set hand0 up")
        self.run("sh", "-ec", "; ".join(f"ip {command}" for command in commands))
        by_hand = (time.monotonic() - start) * 1000
        self.run("ip", "link", "delete", "hand0")
        return next(stage["milliseconds"] for stage in stages if stage["stage"] == "network"), by_hand

    @contextmanager
    def on_plain_bridge(self) -> Iterator[None]:
        """Removes the firewall and moves the tap to a new bridge. The daemon is stopped, or it would undo that."""
        assert self.daemon.process is not None
        tap = self.find(r"(t[0-9a-f]{14})[@:]", "link", "show", "up")
        gateway = self.find(r"inet ([\d./]+)", "address", "show", "dev", self.bridge)
        self.daemon.process.send_signal(signal.SIGSTOP)
        try:
            self.run(
                "sh",
                "-ec",
                f"nft flush ruleset; ip link add hand type bridge; ip link set {tap} master hand; "
                f"ip address flush dev {self.bridge}; ip link set hand up; ip address add {gateway} dev hand",
            )
            # The new bridge learns the guest's port from its next packet.
            self.round_trip()
            yield
        finally:
            self.daemon.process.send_signal(signal.SIGCONT)


def network(_: None, rounds: int, programs: str) -> list[Figure]:
    """TCP between the host and a VM. Reference: a second VM on a bridge without a firewall, in turns."""
    with default_daemon(programs) as first, default_daemon(programs) as second:
        ours = Server(first)
        plain = Server(second)

        def compare(name: str, measure: Callable[[Server], float], unit: str, better: str) -> Figure:
            pairs = [(measure(ours), measure(plain)) for _pair in range(5 * rounds)]
            measured, reference = zip(*pairs, strict=True)
            figure: Figure = against(name, measured, reference, unit, "a bridge by hand", better=better)
            return figure

        made, by_hand = zip(*(ours.time_set_up() for _round in range(rounds)), strict=True)
        with plain.on_plain_bridge():
            return [
                against("network-set-up", made, by_hand, "ms", "ip(8) by hand, without a firewall"),
                compare("network-to-machine", partial(Server.rate, port=SINK, direction="send"), "MB/s", "more"),
                compare("network-from-machine", partial(Server.rate, port=SOURCE, direction="take"), "MB/s", "more"),
                compare("network-round-trip", Server.round_trip, "ms", "less"),
            ]
