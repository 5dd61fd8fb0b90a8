"""Forks of a machine that runs, warm pools and snapshots, against cold boots."""
import json
import os
import re
import subprocess
import threading
import time

from .figures import alone, against, percentiles

IDLE = "sleep 100000"


def timed(daemon, *arguments, limit=300):
    """Milliseconds from the start of a `covey` process to its end, and what it printed."""
    start = time.monotonic()
    done = subprocess.run([daemon.covey, *arguments], env=daemon.environment, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=limit)
    taken = (time.monotonic() - start) * 1000
    if done.returncode != 0:
        raise SystemExit(f"error: covey {' '.join(arguments)}: {done.stderr.strip()[-500:]}")
    return taken, done.stdout


def cold(daemon, name, memory):
    """A cold boot to the agent's first answer."""
    return timed(daemon, "run", "-d", "--cold", "--wait", "ready", "--name", name, "--memory", memory, "busybox", "--",
                 *IDLE.split())[0]


def until(what, holds, limit=120):
    end = time.monotonic() + limit
    while not holds():
        if time.monotonic() > end:
            raise SystemExit(f"error: not seen within {limit} s: {what}")
        time.sleep(0.02)


def available():
    """MiB that the kernel has for new programs."""
    with open("/proc/meminfo", encoding="ascii") as file:
        return int(re.search(r"MemAvailable:\s+(\d+) kB", file.read())[1]) / 1024


def memory_of(daemon, names):
    """MiB that each machine's VMM has for itself alone, and MiB of their templates, each counted once."""
    own, templates = [], {}
    for use in json.loads(daemon.run("vm", "stats", "-o", "json", *names))["items"]:
        figures = use["figures"]
        with open(f"/proc/{daemon.machine(use['name'])['status']['pid']}/status", encoding="utf-8") as file:
            text = file.read()
        # What is neither is of files: QEMU's program, which the host has once.
        kinds = ["RssAnon", "RssShmem"]
        if "template" in figures:
            templates[figures["template"]] = figures["templateBytes"] / (1 << 20)
            kinds.remove("RssShmem")
        own.append(sum(int(re.search(rf"{kind}:\s+(\d+) kB", text)[1]) for kind in kinds) / 1024)
    return own, sum(templates.values())


def starts(daemon, rounds, programs):
    """A machine of 128 MiB to its agent's first answer, in three ways that take turns, four times the rounds: `covey run -d --wait
    ready` (cold), `covey fork` of a machine that has booted (fork), `covey run -d --pool` with one that waits (pool).
    Clock: start of the `covey` process to its end. p50 and p90."""
    cold(daemon, "seed", "128M")
    daemon.run("snapshot", "create", "seed", "seed")
    daemon.run("vm", "rm", "-f", "seed")
    daemon.run("pool", "create", "bench", "--from", "seed", "--size", "1")

    def waits():
        return json.loads(daemon.run("pool", "inspect", "bench", "-o", "json"))["status"].get("ready", 0) == 1

    taken = {"cold": [], "fork": [], "pool": []}
    for _ in range(rounds * 4):
        # Its pool makes the next one at once, which is not to disturb the others.
        until("a machine waits in the pool", waits)
        taken["cold"].append(cold(daemon, "source", "128M"))
        taken["fork"].append(timed(daemon, "fork", "source", "--name", "copy")[0])
        taken["pool"].append(timed(daemon, "run", "-d", "--pool", "bench", "--name", "taken")[0])
        daemon.run("vm", "rm", "-f", "source", "copy", "taken")
    daemon.run("pool", "rm", "bench")
    daemon.run("snapshot", "rm", "--purge", "seed")
    return [
        *percentiles("start-fork", taken["fork"], taken["cold"], "cold boot", goal="at most 0.10"),
        *percentiles("start-pool", taken["pool"], taken["cold"], "cold boot", goal="at most 0.03"),
    ]


def forks(daemon, rounds, programs):
    """covey fork of an idle machine, whose first fork shares its memory and whose second one copies it once.
    Clock: start of `covey fork` to its end, when the copy's agent has answered and its programs go on. Reference: `covey run -d
    --wait ready` of the same machine, in turns."""
    figures = []
    for memory in ("128M", "512M", "2G"):
        if memory == "2G" and available() < 8192:
            continue
        first, later, boots, still = [], [], [], []
        for _ in range(rounds):
            boots.append(cold(daemon, "source", memory))
            time.sleep(0.5)
            first.append(timed(daemon, "fork", "source", "--name", "first")[0])
            still.append(daemon.machine("source")["status"]["forked"]["stoodStillMilliseconds"])
            later.append(timed(daemon, "fork", "source", "--name", "later")[0])
            daemon.run("vm", "rm", "-f", "source", "first", "later")
        size = memory.lower()
        goal = {"goal": "at most 0.08"} if memory == "128M" else {}
        figures += [
            against(f"fork-{size}", first, boots, "ms", "cold boot", **goal),
            against(f"fork-later-{size}", later, boots, "ms", "cold boot"),
            alone(f"fork-pause-{size}", still, "ms"),
        ]
    return figures


def fork_memory(daemon, rounds, programs):
    """Ten forks of an idle VM of 128 MiB by one `covey fork`. fork-memory-10: the private memory of one, after a second.
    fork-host-10: that of the VM and its forks, with their template once. Reference: booted VMs."""
    count = 10
    cold(daemon, "alone", "128M")
    time.sleep(1)
    whole = memory_of(daemon, ["alone"])[0][0]
    daemon.run("vm", "rm", "-f", "alone")
    cold(daemon, "source", "128M")
    time.sleep(1)
    taken, printed = timed(daemon, "fork", "source", "--count", str(count))
    names = printed.split()
    time.sleep(1)
    own, template = memory_of(daemon, ["source", *names])
    daemon.run("vm", "rm", "-f", "source", *names, limit=300)
    return [
        alone(f"fork-rate-{count}", [count / taken * 1000], "/s", better="more"),
        against(f"fork-memory-{count}", own[1:], [whole] * count, "MiB", "a machine that has booted", goal="at most 0.20"),
        against(f"fork-host-{count}", [sum(own) + template], [whole * (count + 1)], "MiB", "as many that have booted"),
    ]


def longest_silence(daemon, name, *arguments):
    """Milliseconds for which nothing came from a program of a machine that speaks all the time, while a `covey` command ran."""
    speaker = subprocess.Popen(
        [daemon.covey, "exec", name, "--", "sh", "-c", "while :; do echo; usleep 5000; done"], env=daemon.environment,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    times = []

    def listen():
        while os.read(speaker.stdout.fileno(), 65536):
            times.append(time.monotonic())

    listener = threading.Thread(target=listen, daemon=True)
    listener.start()
    try:
        until("the program speaks", lambda: len(times) > 50)
        begin = time.monotonic()
        timed(daemon, *arguments)
        heard = len(times)
        until("the program speaks again", lambda: len(times) > heard + 20)
    finally:
        speaker.kill()
        speaker.wait()
        listener.join()
    return max(later - earlier for earlier, later in zip(times, times[1:]) if later >= begin) * 1000


def snapshot_pause(daemon, rounds, programs):
    """covey snapshot create of a machine that runs. snapshot-pause-*: how long it stood still, as the snapshot says.
    snapshot-silence-*: the longest time in which nothing came from a program that writes a line every few milliseconds."""
    figures = []
    for memory in ("128M", "512M"):
        still, silent = [], []
        for number in range(rounds):
            cold(daemon, "source", memory)
            silent.append(longest_silence(daemon, "source", "snapshot", "create", "source", f"pause-{number}"))
            taken = json.loads(daemon.run("snapshot", "inspect", f"pause-{number}", "-o", "json"))
            still.append(taken["status"]["stoodStillMilliseconds"])
            daemon.run("vm", "rm", "-f", "source")
            daemon.run("snapshot", "rm", "--purge", f"pause-{number}")
        size = memory.lower()
        figures += [alone(f"snapshot-pause-{size}", still, "ms"), alone(f"snapshot-silence-{size}", silent, "ms")]
    return figures
