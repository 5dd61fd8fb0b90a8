"""What the egress proxy costs a guest."""

import contextlib
import statistics
import subprocess
import tempfile
from pathlib import Path

from .daemon import Daemon
from .defaults import default_daemon
from .figures import Figure, against
from .namespaces import CREATE, namespace

SITES = Path(__file__).parents[2] / "Tests/CoveyMachineTests/Internet/sites.py"
# Only the ports of a secret's hosts are diverted.
URLS = {"direct": "api.example:8443", "secret": "api.example", "passed": "other.example"}


def start_sites(stack: contextlib.ExitStack, host: int, directory: str) -> None:
    """Serves the sites at 203.0.113.1, in a namespace that is linked to that of `host`."""
    subprocess.check_call(["python3", SITES, "certify", directory])
    link = "ip address add 203.0.113.{}/24 dev wan; ip link set wan up"
    script = f'ip link add wan type veth peer name wan netns {host}; {link.format(1)}; exec python3 "$0" serve "$1"'
    server = stack.enter_context(
        subprocess.Popen([*CREATE, "sh", "-ec", script, SITES, directory], stdout=subprocess.PIPE)
    )
    stack.callback(server.kill)
    if not server.stdout or not server.stdout.readline():
        raise SystemExit("error: the sites did not start")
    subprocess.check_call(["nsenter", f"--net=/proc/{host}/ns/net", "sh", "-ec", link.format(2)])


def curl(daemon: Daemon, url: str, variable: str) -> float:
    """The median of one of curl's variables, over the requests of one connection."""
    script = f'curl -fsS -H "Authorization: Bearer $TOKEN" -o /dev/null -w "%{{{variable}}} " "https://{url}"'
    return statistics.median(map(float, daemon.run("exec", "box", "--", "sh", "-c", script, limit=300).split()))


def egress_proxy(_: object, rounds: int, programs: str) -> list[Figure]:
    """HTTPS from curl in a `dev` VM to a server behind the host: with a secret, and passed on after the name check.
    Clock: curl's own, for a download of 64 MiB and for the median of 300 requests on one connection.
    Reference: the same VM and server on a port that is not diverted, interleaved."""
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(namespace())
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        start_sites(stack, host, directory)
        settings = {"COVEY_GUEST_CA": f"{directory}/ca.pem"}
        daemon = stack.enter_context(default_daemon(programs, host, images=["dev"], settings=settings))
        create = [daemon.covey, "secret", "create", "key", "--for", "api.example"]
        subprocess.check_output(create, input=b"x" * 40, env=daemon.environment)
        names = [f"--add-host={name}.example:203.0.113.1" for name in ("api", "other")]
        daemon.run("vm", "create", "--name", "box", "--secret", "TOKEN=key", *names, "dev", limit=180)
        rates: dict[str, list[float]] = {way: [] for way in URLS}
        times: dict[str, list[float]] = {way: [] for way in URLS}
        for way, url in list(URLS.items()) * rounds:
            rates[way].append(curl(daemon, f"{url}/megabytes/64", "speed_download") / 1e6)
            times[way].append(curl(daemon, f"{url}/[1-300]", "time_total") * 1000)
    figures = []
    for way in ("secret", "passed"):
        figures += [
            against(f"proxy-{way}-rate", rates[way], rates["direct"], "MB/s", "direct", goal=">= 0.8", better="more"),
            against(f"proxy-{way}-request", times[way], times["direct"], "ms", "direct", goal="<= 1.3"),
        ]
    return figures
