"""`covey exec` against ssh, whose master connection is open."""
import os
import subprocess
import time

from .figures import against, percentiles


def timed(command, environment, limit=120, **streams):
    """Milliseconds from the start of a process to its end."""
    streams = streams or {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
    start = time.monotonic()
    done = subprocess.run(command, env=environment, stderr=subprocess.PIPE, timeout=limit, **streams)
    taken = time.monotonic() - start
    if done.returncode != 0:
        raise SystemExit(f"error: {' '.join(command)}: {done.stderr.decode().strip()[-500:]}")
    return taken * 1000


class Login:
    """OpenSSH's way into a machine, with a master connection that is open as long as this is."""

    def __init__(self, daemon, machine):
        self.environment = {**daemon.environment, "XDG_CONFIG_HOME": f"{daemon.folder}/config"}
        self.file, self.socket = f"{daemon.folder}/ssh-config", f"{daemon.folder}/master"
        timed([daemon.covey, "ssh-config", "--install", "--file", self.file], self.environment)
        self.host = f"{machine}.vm"
        self.ssh = ["ssh", "-F", self.file]
        self.options = ["-F", self.file, "-o", f"ControlPath={self.socket}"]

    def __enter__(self):
        self.master = subprocess.Popen(
            [*self.ssh, "-M", "-N", "-S", self.socket, self.host], env=self.environment, stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        end = time.monotonic() + 60
        while not os.path.exists(self.socket):
            if self.master.poll() is not None or time.monotonic() > end:
                self.__exit__()
                raise SystemExit("error: ssh made no master connection")
            time.sleep(0.02)
        return self

    def __exit__(self, *_):
        self.master.terminate()
        self.master.wait(20)


def exec_ssh(daemon, rounds, programs):
    """exec: a `covey exec VM -- true` process. Reference: `ssh VM.vm true` over a master connection that is open.
    ssh-first: `ssh VM.vm true` that makes its own connection, over the guest channel. Clock: start to end of the
    process; in turns."""
    daemon.start("login")
    ours, theirs, first = [], [], []
    with Login(daemon, "login") as login:
        command = [daemon.covey, "exec", "login", "--", "true"]
        reference = [*login.ssh, "-S", login.socket, login.host, "true"]
        timed(command, login.environment)
        timed(reference, login.environment)
        for _ in range(rounds * 4):
            theirs.append(timed(reference, login.environment))
            ours.append(timed(command, login.environment))
        for _ in range(rounds):
            first.append(timed([*login.ssh, "-S", "none", login.host, "true"], login.environment))
    daemon.run("vm", "rm", "-f", "login")
    return [
        *percentiles("exec", ours, theirs, "ssh, master connection open", goal="at most 0.5"),
        against("ssh-first", first, theirs, "ms", "ssh, master connection open"),
    ]
