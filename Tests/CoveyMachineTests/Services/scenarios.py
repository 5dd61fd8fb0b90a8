"""The scenarios of LongServiceTests. Each needs three new standalone hosts."""

import ipaddress
import os
import re
import subprocess
import unittest

import hosts
from hosts import add_image, covey, eventually, read, run, script, shell, traffic


def create(options="--replicas 3 --min-ready 3s"):
    hosts.form()
    add_image("one")
    return covey(f"service create --name web --cluster-port 0.0.0.0:80:80 --ready http:80/ {options} one")


def replicas(on="a"):
    found = read("vm ls -l covey.service=web", on)["items"]
    return sorted((vm for vm in found if not vm["spec"]["deleting"]), key=lambda vm: vm["metadata"]["name"])


def names(on="a"):
    return [vm["metadata"]["name"] for vm in replicas(on)]


def places(on="a"):
    nodes = hosts.node_names(on)
    return [nodes[vm["status"]["node"]] for vm in replicas(on)]


def status(on="a"):
    return read("service inspect web", on)["status"]


def served(nodes="abc"):
    with traffic(nodes) as bodies:
        pass
    return bodies


class Updates(unittest.TestCase):
    def expect_dns(self):
        answer = covey(f"exec {names()[0]} -- nslookup -type=a web.vm").stdout
        found = re.findall(r"^Address: ([\d.]+)$", answer, re.MULTILINE)
        self.assertCountEqual(found, [vm["status"]["addresses"][0] for vm in replicas()])

    def test(self):
        create()
        add_image("two")
        self.expect_dns()
        log = hosts.DIRECTORY / "followed"
        with log.open("w") as file:
            follower = subprocess.Popen(hosts.covey_command("service logs -f web", on="c"), stdout=file)
        self.addCleanup(follower.kill)
        followed = set(names())
        for command, body in (("update web --image two", "two"), ("rollback web", "one")):
            with traffic() as bodies:
                covey(f"service {command}", on="b")
            self.assertEqual(bodies, {"one", "two"})
            self.assertEqual(served(), {body})
            followed.update(names())
            self.assertCountEqual(places(), "abc")
        with traffic():
            covey("service update web --replicas 2")
        self.assertEqual(len(names()), 2)
        self.expect_dns()
        self.assertEqual(covey("service logs --tail 1 web").stdout.count('"GET / HTTP/1.'), 2)
        self.patch_kernels()
        covey("service rm web")
        self.assertEqual(covey("ps -a -q").stdout, "plain\n")
        self.assertEqual(follower.wait(120), 0)
        self.assertLessEqual(followed, {line.partition(" | ")[0] for line in log.read_text().splitlines()})

    def patch_kernels(self):
        covey("vm create --name plain one")
        covey(f"kernel import {os.environ['KERNEL']} --name new --default")
        self.assertEqual(covey("ps").stdout.count("outdated"), 3)
        self.assertIn("3 VM(s) is older than the default", covey("doctor", code=None).stdout)
        with traffic():
            covey("service update web --kernel default")
        covey("vm set plain --kernel default")
        self.assertIn("KERNEL", covey("ps").stdout)
        covey("vm restart plain")
        self.assertNotIn("KERNEL", covey("ps").stdout)
        kernels = {vm["spec"]["kernelID"] for vm in read("ps")["items"]}
        self.assertEqual(kernels, {read("kernel inspect new")["metadata"]["id"]})


class Failures(unittest.TestCase):
    def fail_update(self, image, deadline):
        command = hosts.covey_command(f"service update web --image {image} --progress-deadline {deadline}", on="c")
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as update:
            eventually(lambda: len(names()) == 4)
            hosts.kill_leader()
            error = update.communicate(timeout=600)[1]
        print(error)
        self.assertEqual(update.returncode, 1)
        return error

    def test(self):
        create("--replicas 3")
        add_image("mute", "trap exit QUIT; sleep 999 & wait")
        add_image("crash", "nginx & sleep 5; exit 3")
        before = names()
        with traffic() as bodies:
            self.assertIn("version 2 was rolled back: no progress for 1m", self.fail_update("mute", "1m"))
        self.assertEqual(bodies, {"one"})
        self.assertIn("version 3 was rolled back: vm web-1-", self.fail_update("crash", "5m"))
        self.assertEqual(names(), before)
        self.assertEqual(served(), {"one"})


class Nodes(unittest.TestCase):
    def test(self):
        create()
        with traffic():
            for node in "abc":
                covey(f"node drain {node}")
                self.assertEqual(set(places()), set("abc") - {node})
                self.assertEqual(status()["ready"], 3)
                covey(f"node uncordon {node}")
        before = names()
        with traffic():
            covey("cluster rebalance")
        self.assertCountEqual(places(), "abc")
        self.assertEqual(names(), before)

        run(script("off", "a"))
        eventually(lambda: status("b")["ready"] == 3 and "a" not in places("b"))
        self.assertEqual(served("bc"), {"one"})
        with traffic("bc"):
            run(script("start", "a"))
            hosts.await_nodes()
            eventually(lambda: len(read("vm ls")["items"]) == 3)

        with traffic("ab"):
            covey("system shutdown --deadline 10m", on="c")
            run(script("off", "c"))
            eventually(lambda: status()["phase"] == "running")
        self.assertNotIn("c", places())


class Volumes(unittest.TestCase):
    def await_backup(self):
        """Returns the backup that the first slot's status names, which must have that VM's volume."""

        def conditions():
            return {condition["type"]: condition["state"] for condition in replicas()[0]["status"]["conditions"]}

        eventually(lambda: conditions().get("BackedUp") == "true")
        vm = replicas()[0]
        (backup,) = hosts.read("backup ls web")["items"]
        self.assertEqual(vm["status"]["backup"]["lastBackup"], backup["id"])
        self.assertEqual(backup["volumeIDs"], [mount["volumeID"] for mount in vm["spec"]["volumes"]])
        self.assertEqual(vm["spec"]["backups"]["keep"], 2)
        return backup["id"]

    def expect_data(self, on="a"):
        self.assertEqual([covey(f"exec {name} cat /data/f", on).stdout for name in names(on)], ["1\n", "2\n"])

    def test(self):
        create("--replicas 2 --min-ready 1s --volume data:/data --ha --replicate 5s")
        for name in names():
            covey(f"exec {name} -- sh -c 'echo $COVEY_REPLICA >/data/f'")
        key = hosts.DIRECTORY / "key"
        key.write_text("only-for-this-test")
        covey(f"backup store add offsite {hosts.DIRECTORY}/backups --password-file {key}")
        covey(f"backup schedule {names()[0]} --every 1h --keep 2")
        first = self.await_backup()
        with traffic():
            self.assertIn("stops before its successor starts", covey("service update web -e A=b").stderr)
            covey("service update web --replicas 1")
            covey("service update web --replicas 2")
        self.expect_data()
        self.assertEqual(self.await_backup(), first, "the successor continues the schedule")

        eventually(lambda: all("replica" in vm["status"] for vm in replicas()))
        before = names()
        lost, other = places()
        run(script("off", lost))
        eventually(lambda: lost not in places(other) and status(other)["phase"] == "running")
        self.assertEqual(names(other), before)
        self.expect_data(other)
        covey("service rm web", other)
        self.assertEqual(covey("volume ls -q", other).stdout.split(), ["web-data-1", "web-data-2"])


class WireGuard(unittest.TestCase):
    # Drops all packets between the hosts but those of WireGuard, and fragments of them.
    FILTER = """table netdev test { chain ingress { type filter hook ingress device eth0 priority 0
        ip saddr 192.0.2.100 accept; ip frag-off & 0x3fff != 0 drop; udp dport 51820 accept; ether type ip drop; }; }"""

    def connect(self):
        """Each host gets the manual's file for host a, with the two in each other's place."""
        page = (hosts.CHECKOUT / "docs/HOWTO-wireguard.md").read_text()
        recipe = page.split("```ini\n")[1].split("```")[0]
        tools = f"export PATH={hosts.CHECKOUT}/.build/wireguard/usr/bin:$PATH;"
        keys = {node: shell(node, f"{tools} wg genkey").strip() for node in "abc"}
        for node in "abc":
            roles = {role: role for role in "abc"} | {"a": node, node: "a"}
            text = recipe.replace("PRIVATE-KEY-OF-A", keys[node])
            for role, host in roles.items():
                public = shell(node, f"{tools} wg pubkey <<<{keys[host]}").strip()
                text = text.replace(f"PUBLIC-KEY-OF-{role.upper()}", public)
            numbers = {str(hosts.NUMBERS[role]): str(hosts.NUMBERS[host]) for role, host in roles.items()}
            text = re.sub(r"(?<=\.)[123](?=[/:])", lambda found, numbers=numbers: numbers[found[0]], text)
            file = hosts.DIRECTORY / "wg0.conf"
            file.write_text(text)
            # The control sockets of wireguard-go are in /run, and are named after the interface.
            start = f"mount -t tmpfs run /run; wg-quick up {file} >{hosts.DIRECTORY}/wg-{node}.log 2>&1"
            shell(node, f"{tools} unshare --mount sh -ec '{start}'; nft -f - <<<'{self.FILTER}'")
        return ipaddress.ip_interface(re.search(r"Address = (\S+)", recipe)[1]).ip, page

    def test(self):
        address, page = self.connect()
        hosts.form(str(address).rpartition(".")[0])
        add_image("one")
        covey(re.search(r"^covey (network .*)$", page, re.MULTILINE)[1])
        covey(re.search(r"^covey (service create .*) nginx$", page, re.MULTILINE)[1] + " one")
        self.assertEqual(served(), {"one"})
        request, status = re.search(r"^(curl .*)# prints: (.*)$", page, re.MULTILINE).groups()
        self.assertEqual(shell("switch", f"export no_proxy='*'; {request}").strip(), status)
        for name in names():
            covey(f"exec {name} -- truncate -s 4M /site/big")
        with traffic():
            covey(f"vm migrate {names()[0]} --to {places()[2]} --mode live")
        between = covey(f"exec {names()[0]} -- sh -c 'wget -qO- http://web-2/big | wc -c'")
        self.assertEqual(int(between.stdout), 4 << 20)
        outside = shell("switch", "curl -sm 120 --noproxy '*' 192.0.2.{1,2,3}/big | wc -c")
        self.assertEqual(int(outside), 12 << 20)


if __name__ == "__main__":
    unittest.main()
