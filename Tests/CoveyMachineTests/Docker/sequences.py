"""Generates sequences of Docker and Compose commands from a seed. A command may well fail."""

import json
import random
from dataclasses import dataclass, field

IMAGE = "probe"
# Each engine puts its own directory for bind mounts here.
ROOT = "@ROOT@"
DIRECTORIES = ["a", "a/b", "c"]
NETWORKS = ["n1", "n2"]
VOLUMES = {
    "v1": {},
    "v2": {},
    "memory": {"type": "tmpfs", "device": "tmpfs", "o": "mode=1777,size=8m"},
    "bound": {"type": "none", "device": f"{ROOT}/a/b", "o": "bind"},
}
# What a container with each limit holds, in MiB.
HELD = {"64m": 40, "128m": 100, "256m": 220}
POLICIES = ["no", "always", "unless-stopped", "on-failure", "on-failure:2"]
# Each as an option, and as a key of a service.
CONFINEMENTS = [
    ("--cap-drop=ALL", {"cap_drop": ["ALL"]}),
    ("--cap-drop=NET_RAW", {"cap_drop": ["NET_RAW"]}),
    ("--cap-add=NET_ADMIN", {"cap_add": ["NET_ADMIN"]}),
    ("--security-opt=no-new-privileges", {"security_opt": ["no-new-privileges:true"]}),
    ("--pids-limit=200", {"pids_limit": 200}),
    ("--device=/dev/kmsg", {"devices": ["/dev/kmsg:/dev/kmsg"]}),
]
# Prints a process's capabilities and devices, and which of the kernel's files it can change.
RIGHTS = """
grep -E '^(Cap(Prm|Eff|Bnd)|NoNewPrivs|Seccomp):' /proc/self/status
echo devices $(ls /dev)
for numbers in "c 1 3" "c 10 229" "b 7 0"; do
    if mknod /dev/try $numbers 2>&-; then (true </dev/try) 2>&- && echo "opens $numbers"; rm /dev/try; fi
done
for path in / /proc/sys /proc/sysrq-trigger /sys /sys/firmware /sys/fs/cgroup; do
    awk -v path=$path '$2 == path { mode = substr($4, 1, 2) } END { print path, mode }' /proc/mounts
done
if unshare -U true 2>&-; then echo "creates a user namespace"; fi
"""
COMPOSE = ["compose", "-p", "p", "-f", "-"]


@dataclass
class Step:
    """The arguments of docker, or none for a look at everything."""

    words: list = field(default_factory=list)
    input: str = ""
    # Whether its standard output is compared.
    speaks: bool = False
    # The container whose restart policy is awaited afterwards.
    settles: str = ""

    def __str__(self):
        return " ".join(["docker", *self.words, self.input]) if self.words else "look"


@dataclass
class Mount:
    source: str
    target: str
    read_only: bool
    subpath: str = ""

    @property
    def kind(self):
        return "bind" if self.source.startswith(ROOT) else "volume"

    def option(self):
        parts = [f"type={self.kind}", f"source={self.source}", f"target={self.target}"]
        parts += ["readonly"] * self.read_only + [f"volume-subpath={self.subpath}"] * bool(self.subpath)
        return ["--mount", ",".join(parts)]

    def key(self):
        key = {"type": self.kind, "source": self.source, "target": self.target, "read_only": self.read_only}
        return key | ({"volume": {"subpath": self.subpath}} if self.subpath else {})


@dataclass
class Container:
    name: str
    mounts: list
    limit: str | None
    user: str | None
    hostname: str | None
    alias: str | None
    network: str
    is_read_only: bool
    # With the size of its tmpfs, each asks for a restriction, and so is confined also while it is alone.
    confinement: tuple | None
    restart: str | None

    def options(self):
        # No name is looked up outside.
        words = ["--init", "--dns", "127.0.0.9", "--network", self.network, "--tmpfs", "/held:size=256m,mode=1777"]
        named = {"-m": self.limit, "--memory-swap": self.limit, "-u": self.user, "--hostname": self.hostname}
        for option, value in (named | {"--network-alias": self.alias}).items():
            words += [option, value] * bool(value)
        words += [self.confinement[0]] if self.confinement else []
        return words + ["--read-only"] * self.is_read_only + [word for mount in self.mounts for word in mount.option()]

    def service(self):
        keys = {
            "image": IMAGE,
            "command": ["sleep", "9000"],
            "init": True,
            "dns": "127.0.0.9",
            "tmpfs": "/held:size=256m,mode=1777",
            "networks": {self.network: {"aliases": [self.alias] if self.alias else []}},
            "volumes": [mount.key() for mount in self.mounts],
            "mem_limit": self.limit,
            "memswap_limit": self.limit,
            "user": self.user,
            "hostname": self.hostname,
            "read_only": self.is_read_only,
            "restart": self.restart,
        } | (self.confinement[1] if self.confinement else {})
        return {key: value for key, value in keys.items() if value}

    def work(self, mark):
        """A script that uses most of its memory, and writes to each mount."""
        held = f"dd if=/dev/zero of=/held/data bs=1M count={HELD.get(self.limit, 1)} 2>/dev/null; echo held $?; "
        writes = (f"(cd {mount.target} && mkdir -p sub && : >>lock && echo {mark} >{mark}) 2>&-" for mount in self.mounts)
        return held + "".join(f"{write} && echo wrote || echo refused; " for write in writes)


class Sequence:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.containers = []
        self.steps = []
        self.names = []
        # Few sources, so that containers meet.
        self.sources = self.random.sample([*VOLUMES, "v1", *(f"{ROOT}/{path}" for path in DIRECTORIES)], 3)
        if self.random.random() < 0.3:
            self.compose()
        else:
            self.command_line()
        self.steps.append(Step())

    def maybe(self, chance, *values):
        return self.random.choice(values) if self.random.random() < chance else None

    def add(self, *words, **options):
        self.steps.append(Step(list(words), **options))

    def container(self):
        number = len(self.names)
        mounts = []
        for index in range(self.random.choice([0, 1, 1, 1, 2, 2, 3])):
            source = self.random.choice(self.sources)
            subpath = self.maybe(0.15, "sub") if source in VOLUMES and self.containers else None
            mounts.append(Mount(source, f"/m{index}", self.random.random() < 0.4, subpath or ""))
        made = Container(
            # A name of hexadecimal digits could be the start of an id.
            f"k{number}",
            mounts,
            self.maybe(0.7, *HELD),
            self.maybe(0.2, "1000", "postgres:postgres"),
            self.maybe(0.3, f"h{number}"),
            self.maybe(0.3, "x", "y"),
            self.random.choice(NETWORKS + NETWORKS[:1]),
            self.random.random() < 0.1,
            self.maybe(0.4, *CONFINEMENTS),
            self.maybe(0.4, *POLICIES),
        )
        self.names.append([made.name, made.hostname, made.alias])
        return made

    def mark(self):
        return f"f{len(self.steps)}"

    def command_line(self):
        for name in NETWORKS:
            self.add("network", "create", name)
        for name in sorted(set(self.sources) & set(VOLUMES)):
            self.add("volume", "create", *(f"--opt={key}={value}" for key, value in VOLUMES[name].items()), name)
        self.run_detached()
        actions = [self.run_detached, self.run_once] * 3 + [self.create, self.lock, self.lock, self.pause, self.update]
        actions += [self.copy, self.connect, self.recreate, self.remove, self.restart, self.join, self.exit]
        for _ in range(6):
            self.random.choice(actions)()

    def pick(self):
        return self.random.choice(self.containers)

    def use(self, container):
        self.add("exec", container.name, "sh", "-c", container.work(self.mark()), speaks=True)

    def start(self, container, verb=("run", "-d")):
        policy = ["--restart", container.restart] if container.restart else []
        self.add(*verb, "--name", container.name, *policy, *container.options(), IMAGE, "sleep", "9000")

    def run_detached(self):
        container = self.container()
        self.containers.append(container)
        self.start(container)
        self.use(container)

    def run_once(self):
        container = self.container()
        script = container.work(self.mark()) + "ls /m* 2>&-"
        self.add("run", "--rm", *container.options(), IMAGE, "sh", "-c", script, speaks=True)

    def create(self):
        container = self.container()
        self.containers.append(container)
        self.start(container, ["create"])
        self.copy(container)
        if self.random.random() < 0.5:
            self.run_detached()
        self.add("start", container.name)

    def lock(self):
        self.add("exec", self.pick().name, "lock", "/m0/lock", "keep")

    def pause(self):
        name = self.pick().name
        self.add("pause", name)
        mode = self.random.choice(["ro", "rw"])
        self.add("run", "--rm", "--volumes-from", f"{name}:{mode}", IMAGE, "sh", "-c", "ls /m* 2>&-", speaks=True)
        self.add("unpause", name)

    def update(self):
        container = self.pick()
        container.limit = self.random.choice(list(HELD))
        self.add("stop", container.name)
        self.add("update", "-m", container.limit, "--memory-swap", container.limit, container.name)
        self.add("start", container.name)
        self.use(container)

    def copy(self, container=None):
        self.add("cp", "-q", "@FILE@", f"{(container or self.pick()).name}:/m0/{self.mark()}")

    def connect(self):
        words = self.random.choice([["connect"], ["connect", "--alias", "y"], ["disconnect"]])
        self.names.append(["y"])
        self.add("network", *words, self.random.choice(NETWORKS), self.pick().name)

    def recreate(self):
        container = self.pick()
        self.add("rm", "-f", container.name)
        self.start(container)
        self.use(container)

    def remove(self):
        self.add("rm", "-f", self.pick().name)
        self.add("volume", "rm", self.random.choice(["v1", "v2"]))

    def restart(self):
        self.add(self.random.choice(["restart", "stop", "kill"]), self.pick().name)

    def exit(self):
        """A command that exits at its first run, and stays at its second."""
        script = f"[ -e /ran ] && exec sleep 9000; touch /ran; exit {self.random.choice([0, 3])}"
        policy = self.random.choice(POLICIES)
        self.add("run", "-d", "--name", "once", "--restart", policy, IMAGE, "sh", "-c", script, settles="once")
        self.add("inspect", "-f", "{{.State.Status}} {{.RestartCount}}", "once", speaks=True)
        self.add("rm", "-f", "once")

    def join(self):
        kind, script = self.random.choice(
            [("network", "ls /sys/class/net | wc -l; pidof sleep"), ("pid", "pidof sleep | wc -w")]
        )
        # It asks for no restriction, and is confined because it shares a VM.
        script = RIGHTS + script
        self.add("run", "--rm", f"--{kind}", f"container:{self.pick().name}", IMAGE, "sh", "-c", script, speaks=True)

    def compose(self):
        services = {}
        for _ in range(3):
            container = self.container()
            for mount in container.mounts:
                # It would depend on the order of the starts whether it exists.
                mount.subpath = ""
            self.containers.append(container)
            services[container.name] = container.service()
        late = self.containers[-1]
        services[late.name]["profiles"] = ["tools"]
        volumes = {name: {"driver_opts": options} for name, options in VOLUMES.items()}

        def compose(*words, **options):
            project = {"services": services, "volumes": volumes, "networks": dict.fromkeys(NETWORKS)}
            self.add(*COMPOSE, *words, input=json.dumps(project), **options)

        compose("up", "-d")
        for container in self.containers[:2]:
            self.add("exec", f"p-{container.name}-1", "sh", "-c", container.work(self.mark()), speaks=True)
        for action in self.random.sample(["run", "run", "scale", "edit", "profile", "restart", "lock"], 3):
            container = self.random.choice(self.containers[:2])
            if action == "run":
                container = self.pick()
                compose("run", "--rm", "-T", container.name, "sh", "-c", container.work(self.mark()), speaks=True)
            elif action == "scale":
                compose("up", "-d", "--scale", f"{container.name}=2")
            elif action == "edit":
                container.mounts.append(Mount(self.random.choice(self.sources), "/m9", self.random.random() < 0.4))
                services[container.name] = container.service()
                compose("up", "-d")
            elif action == "profile":
                compose("--profile", "tools", "up", "-d")
            elif action == "restart":
                compose("restart", container.name)
            else:
                self.add("exec", f"p-{container.name}-1", "lock", "/m0/lock", "keep")
