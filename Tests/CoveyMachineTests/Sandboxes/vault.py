"""Secrets and the egress proxy, against the sites of Internet/sites.py."""

import asyncio
import hashlib
import json
import os
import signal
import subprocess
import tempfile
import uuid
from pathlib import Path

from e2b import Sandbox, Secret
from mcp import Client, StdioServerParameters
from support import Case, covey, eventually, restart_daemon

HOST = Path(os.environ["COVEY_TEST_REQUESTS"])
CURL = 'curl -sS -m 120 -H "Authorization: Bearer $TOKEN"'
ASK = f"{CURL} https://api.example/"
CLIENTS = {
    "curl": f"{CURL} $URL",
    "git": "git ls-remote https://x:$TOKEN@${URL#https://}repo main | cut -f 1",
    "python": """python3.13 -c 'import os, urllib.request as u; e = os.environ
print(u.urlopen(u.Request(e["URL"], headers={"Authorization": "Bearer " + e["TOKEN"]})).read().decode())'""",
    "node": """node -e 'const e = process.env
https.get(e.URL, {headers: {Authorization: "Bearer " + e.TOKEN}}, (response) => response.pipe(process.stdout))'""",
}
WEBSOCKET = """node --experimental-websocket -e 'const socket = new WebSocket("wss://api.example/")
socket.onmessage = ({data}) => { console.log(data); setTimeout(() => socket.send(data), 200) }'"""
# It calls the site for each request. Node reads its CAs once.
SERVER = """node -e 'http.createServer((_, reply) => https.get("https://api.example/", {agent: false},
(response) => response.pipe(reply)).on("error", (error) => reply.end(error.code))).listen(8000)'"""
CALL_SERVER = "curl -sS --retry 120 --retry-delay 1 --retry-connrefused 127.0.0.1:8000"


def digest(text):
    return hashlib.sha1(text.encode()).hexdigest()


def sh(script, vm="agent"):
    """The output and the errors, whatever the exit status."""
    return covey("exec", vm, "--", "sh", "-c", f"({script}) 2>&1; true")


def store(verb, name, *options):
    value = uuid.uuid4().hex
    covey("secret", verb, name, *options, stdin=value + "\n")
    return value


def logged(vm="agent", **wanted):
    records = json.loads(covey("vm", "connections", vm, "-o", "json"))["items"]
    return [record for record in records if all(str(v) in str(record["attempt"].get(k)) for k, v in wanted.items())]


def proxies():
    instance = json.loads((HOST / "r/state/identity.json").read_text())["instance"]
    found = subprocess.getoutput(f"grep -ls 'covey-{instance}.*/egress-proxy' /proc/[0-9]*/cgroup")
    return [int(path.split("/")[2]) for path in found.split()]


class Agent(Case):
    @classmethod
    def setUpClass(cls):
        store("create", "api", "--for", "api.example", "--for", "wrong.example")
        cls.password = store("create", "db")
        secrets = ["--secret", "TOKEN=api", "--secret-file", "/run/secrets/db=db"]
        names = [f"--add-host={name}.example:203.0.113.1" for name in ("other", "third")]
        covey("vm", "create", "--name", "agent", "-m", "512M", "--egress", "api.example", *secrets, *names, "dev")
        cls.addClassCleanup(covey, "secret", "rm", "api", "db")
        cls.addClassCleanup(covey, "rm", "-f", "agent")

    def setUp(self):
        self.value = store("set", "api")
        self.digest = digest(self.value)
        self.egress("api.example")

    def egress(self, policy):
        covey("vm", "set", "agent", "--egress", policy)

    def test_clients_reach_one_name_of_an_address(self):
        for name, client in CLIENTS.items():
            with self.subTest(name):
                self.assertEqual(sh(f"export URL=https://api.example/; {client}"), self.digest)
                self.assertRegex(sh(f"export URL=https://other.example/; {client}").lower(), "access.*denied|alert")
        self.assertIn("Host is not the TLS server name", sh(f"{ASK} -H 'Host: other.example'"))
        self.assertIn("no egress rule", sh("curl -s http://other.example:8080/"))
        self.assertEqual(sh("bash -c 'exec 3<>/dev/tcp/api.example/7000; printf hello >&3; head -c 5 <&3'"), "hello")
        sh("getent hosts nowhere.example; curl -s 203.0.113.2")
        self.assertTrue(logged(kind="https", verdict="allowed", name="api.example", detail="sent secret api"))
        self.assertTrue(logged(kind="tls", verdict="denied", name="other.example"))
        self.assertTrue(logged(kind="dns", verdict="denied", name="nowhere.example"))
        self.assertTrue(logged(kind="tcp", verdict="denied", address="203.0.113.2", port=80))

    def test_only_its_verified_hosts_get_the_value(self):
        unreplaced = digest(sh("echo $TOKEN"))
        self.assertEqual(sh(f"{CURL} http://api.example:8080/"), unreplaced)
        self.assertTrue(logged(kind="http", detail="not replaced"))
        self.egress("open")
        self.assertEqual(sh(f"{ASK} --resolve 'api.example:443:[2001:db8:2::1]'"), self.digest)
        for url in ("other.example", "api.example:8443", "203.0.113.1 -H 'Host: api.example'"):
            self.assertEqual(sh(f"{CURL} https://{url}"), unreplaced)
        self.assertIn("issuer: CN=sites-ca", sh("curl -sv https://other.example/"))
        self.assertIn("curl: (60)", sh(f"{CURL} https://wrong.example/"))
        self.assertEqual(sh(f"{CURL} -k https://wrong.example/"), unreplaced)
        self.assertTrue(logged(name="wrong.example", detail="no secret is sent: the server's certificate is for another"))
        self.egress("https://wrong.example")
        self.assertIn("curl: (35)", sh(f"{CURL} -k https://wrong.example/"))

    def test_the_log_explains(self):
        self.egress("open")
        sh("curl https://api.example/?key=$TOKEN; curl https://api.example/ -d key=$TOKEN; curl https://other.example/")
        sh("curl --cacert /usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt --capath /tmp https://api.example/")
        sh("curl --resolve api.example:443:203.0.113.53 http://203.0.113.53/")
        reasons = ["in the URL", "in the body", "has none for this host", "may not trust", "has refused the connection"]
        for reason in reasons:
            self.assertTrue(logged(detail=reason), reason)

    def test_the_limit_of_connections(self):
        """It also shows that the tests before it have left no connection open."""
        hold = """import socket
def connect():
    try: return socket.create_connection(("api.example", 7000))
    except ConnectionResetError: return None
def echoes(one):
    try: return one.send(bytes(1)) and one.recv(1)
    except ConnectionError: return False
held = [connect() for _ in range(1030)]
print(sum(1 for one in held if one and echoes(one)))"""
        self.assertEqual(sh(f"ulimit -n 4096; python3 -c '{hold}'"), "1024", logged(kind="tcp"))
        self.assertTrue(logged(verdict="denied", detail="its limit of 1024 connections"))
        eventually(lambda: sh(ASK) == self.digest)

    def test_a_fork_keeps_resolved_addresses(self):
        self.assertEqual(sh(ASK), self.digest)
        copy = covey("fork", "-q", "agent")
        self.addCleanup(covey, "rm", "-f", copy)
        self.assertEqual(sh(f"{ASK} --resolve api.example:443:203.0.113.1", copy), self.digest)

    def test_methods_and_paths(self):
        self.egress("GET https://api.example/v1/*")
        self.assertEqual(sh(f"{ASK}v1/a"), self.digest)
        for request in ("v2/a", "v1/a -d x", "v1/../v2 --path-as-is", "v1/a https://api.example/v2"):
            self.assertIn("no egress rule", sh(ASK + request))
        self.assertIn("curl: (35)", sh("curl -sS https://203.0.113.1/v2"))

    def test_large_bodies(self):
        expected = hashlib.sha1(bytes(16 << 20)).hexdigest()
        for url in ("https://api.example", "https://api.example:8443", "http://api.example:8080"):
            self.assertEqual(sh(f"curl -sS {url}/megabytes/16 | (sleep 2; curl -sS --data-binary @- {url})"), expected)

    def test_the_value_is_nowhere(self):
        self.assertIn(f"X-Seen: Bearer {sh('echo $TOKEN')}", sh(f"{ASK} -i"))
        self.assertEqual(sh(f"{CURL} https://api.example/; cat /run/secrets/db"), f"{self.digest}\n{self.password}")
        out = Path(self.enterContext(tempfile.TemporaryDirectory(dir=HOST)))
        covey("system", "backup", out / "backup")
        covey("system", "bundle", out / "bundle.tar.gz")
        subprocess.check_call(["tar", "-xf", "bundle.tar.gz"], cwd=out)
        calls = ["secret ls", "secret inspect api", "vm inspect agent", "vm connections agent", "audit ls", "events"]
        (out / "replies").write_text("".join(covey(*call.split(), "-o", "json") for call in calls))
        covey("snapshot", "create", "agent", "memory")
        self.addCleanup(covey, "snapshot", "rm", "--purge", "memory")

        def files_with(text):
            words = ["grep", "-rlFsz", "--exclude-dir=images", "-e", text, HOST]
            return subprocess.run(words, capture_output=True, text=True, check=False).stdout.split()

        self.assertEqual(files_with(self.value), [])
        # The search does see the guest's memory, and only that has a secret without hosts.
        self.assertEqual({"/.snapshots/" in path for path in files_with(self.password)}, {True})

    def test_copies_use_the_current_value(self):
        covey("snapshot", "create", "agent", "warm")
        self.addCleanup(covey, "snapshot", "rm", "--purge", "warm")
        covey("pool", "create", "ci", "--from", "warm", "--size", "1")
        self.addCleanup(covey, "pool", "rm", "ci")
        covey("vm", "suspend", "agent")
        current = digest(store("set", "api"))
        Agent.password = store("set", "db")
        covey("secret", "rotate-key")
        covey("vm", "resume", "agent")
        copy = covey("fork", "-q", "agent")
        self.addCleanup(covey, "rm", "-f", copy)
        script = f"{ASK}; cat /run/secrets/db"
        for vm in ("agent", copy):
            self.assertEqual(sh(script, vm), f"{current}\n{self.password}")
        own = digest(store("create", "own", "--for", "api.example"))
        self.addCleanup(covey, "secret", "rm", "own")
        claimed = covey("run", "--rm", "--pool", "ci", "--secret", "TOKEN=own", "--", "sh", "-c", script)
        self.assertEqual(claimed, f"{own}\n{self.password}")

    def test_z_streams_outlive_the_daemon_but_not_their_secret(self):
        for name, client in (("stream", f"{ASK}stream -N -m 900"), ("socket", WEBSOCKET)):
            covey("exec", "-d", "agent", "--", "sh", "-c", f"({client}; echo ended) >/tmp/{name} 2>&1")

        def both_continue():
            for name in ("stream", "socket"):
                count = sh(f"cat /tmp/{name}").count("tick")
                eventually(lambda name=name, count=count: sh(f"cat /tmp/{name}").count("tick") > count + 5)

        both_continue()
        [proxy] = proxies()
        self.assertGreater(Path(f"/proc/{proxy}").stat().st_uid, 65535)
        restart_daemon()
        both_continue()
        self.assertEqual((proxies(), sh(ASK)), ([proxy], self.digest))
        covey("secret", "rm", "api", "db")
        eventually(lambda: "ended" in sh("cat /tmp/stream"))
        eventually(lambda: sh("echo $TOKEN; cat /run/secrets/db") == "")
        self.refused(AssertionError, "--no-secret TOKEN", covey, "vm", "restart", "agent")
        value = store("create", "api", "--for", "api.example")
        store("create", "db")
        covey("vm", "start", "agent")
        os.kill(proxies()[0], signal.SIGKILL)
        eventually(lambda: sh(ASK) == digest(value))
        covey("vm", "set", "agent", "--no-secret", "TOKEN")
        self.assertEqual(sh("echo $TOKEN"), "")
        covey("vm", "stop", "agent")
        eventually(lambda: not proxies())
        self.assertTrue(logged(name="api.example"))


class Sandboxes(Case):
    def secret(self):
        self.addCleanup(covey, "secret", "rm", "key")
        return digest(store("create", "key", "--for", "api.example"))

    def test_e2b(self):
        made = Secret.create("Model", "first-value", metadata={"team": "a"})
        rules = {"api.example": [{"transform": {"headers": {"Authorization": "Bearer " + Secret.fill("model")}}}]}
        network = {"allow_out": ["api.example"], "deny_out": ["0.0.0.0/0"], "rules": rules}
        box = self.keep(Sandbox.create(timeout=1200))
        box.commands.run(SERVER, background=True, timeout=0).disconnect()

        def ask():
            return box.commands.run(CALL_SERVER, timeout=180).stdout.strip()

        self.assertEqual(ask(), digest(""))
        box.update_network(network)
        self.assertEqual(ask(), digest("first-value"))
        self.assertEqual(box.get_info().network["rules"], rules)
        self.assertEqual(Secret.update(made.secret_id, "second-value").version, 2)
        self.assertEqual(ask(), digest("second-value"))
        self.assertEqual([(one.name, one.metadata) for one in Secret.list().next_items()], [("model", {"team": "a"})])
        box.update_network({})
        self.assertEqual(ask(), digest(""))
        self.assertEqual([Secret.destroy("model"), Secret.exists("model")], [True, False])

    def test_a_server_from_a_snapshot_and_a_pool(self):
        expected = self.secret()
        with Sandbox.create() as seed:
            seed.commands.run(SERVER, background=True, timeout=0).disconnect()
            self.assertEqual(seed.commands.run(CALL_SERVER, timeout=180).stdout.strip(), digest(""))
            seed.create_snapshot(name="server")
        self.addCleanup(covey, "snapshot", "rm", "--purge", "server")
        covey("pool", "create", "servers", "--from", "server", "--size", "1")
        self.addCleanup(covey, "pool", "rm", "servers")
        covey("secret", "rotate-key")
        rules = {"api.example": [{"transform": {"headers": {"Authorization": "Bearer " + Secret.fill("key")}}}]}
        for template in ("server", "servers"):
            with Sandbox.create(template, network={"rules": rules}) as box:
                self.assertEqual(box.commands.run(CALL_SERVER, timeout=180).stdout.strip(), expected)

    def test_a_request_replaces_the_rules_of_its_snapshot(self):
        expected = self.secret()
        rules = {"api.example": [{"transform": {"headers": {"Authorization": "Bearer " + Secret.fill("key")}}}]}
        with Sandbox.create(network={"allow_out": ["api.example"], "deny_out": ["0.0.0.0/0"], "rules": rules}) as seed:
            seed.create_snapshot(name="keyed")
        self.addCleanup(covey, "snapshot", "rm", "--purge", "keyed")
        covey("pool", "create", "keyed-pool", "--from", "keyed", "--size", "1")
        self.addCleanup(covey, "pool", "rm", "keyed-pool")

        def seen(box):
            reaches = sh("curl -so /dev/null 203.0.113.2; echo $?", box.sandbox_id) == "0"
            return sh("curl -sS -m 120 https://api.example/", box.sandbox_id), reaches

        with Sandbox.create("keyed") as box:
            self.assertEqual(seen(box), (expected, False))
        for template in ("keyed", "keyed-pool"):
            with Sandbox.create(template, allow_internet_access=True, network={"rules": {}}) as box:
                self.assertEqual(seen(box), (digest(""), True))

    def test_a_fork_and_a_resume_keep_the_egress_rules(self):
        box = self.keep(Sandbox.create(timeout=1200, network={"allow_out": ["203.0.113.1"], "deny_out": ["0.0.0.0/0"]}))

        def reached(one):
            script = "for host in 203.0.113.1 203.0.113.2; do curl -so /dev/null $host; echo $?; done"
            return [code == "0" for code in sh(script, one.sandbox_id).split()]

        [copy] = [self.keep(one) for one in box.fork(count=1, timeout=900)]
        self.assertEqual(reached(copy), [True, False])
        box.pause()
        self.assertEqual(reached(Sandbox.connect(box.sandbox_id, timeout=900)), [True, False])

    def test_denied_addresses(self):
        network = {"deny_out": ["203.0.113.0/24"], "allow_out": ["203.0.113.2"]}
        box = self.keep(Sandbox.create(network=network))

        def reached():
            script = "for host in 203.0.113.1 203.0.113.2 other.example; do curl -so /dev/null $host; echo $?; done"
            return [code == "0" for code in sh(script, box.sandbox_id).split()]

        self.assertEqual(reached(), [False, True, False])
        self.assertEqual(box.get_info().network["deny_out"], network["deny_out"])
        rules = {"api.example": [{"transform": {"headers": {"X-Team": "a"}}}]}
        box.update_network({"deny_out": ["203.0.113.2"], "rules": rules})
        self.assertEqual(reached(), [True, False, True])
        self.refused(Exception, "not an address", box.update_network, {"deny_out": ["other.example"]})

    def test_each_tenant_has_a_ca(self):
        covey("tenant", "create", "other")
        covey("kernel", "share")
        covey("image", "share", "dev")
        show = "openssl storeutl -noout -text $NODE_EXTRA_CA_CERTS | grep -o 'Subject: .*Covey.*'"
        for tenant in ("default", "other"):
            subjects = covey("run", "--tenant", tenant, "--rm", "dev", "--", "sh", "-c", show)
            self.assertEqual(subjects, f"Subject: CN=Covey egress CA of {tenant}")

    def test_mcp(self):
        async def ask():
            words = ["mcp", "--secret", "TOKEN=key", "--egress", "api.example:443"]
            async with Client(StdioServerParameters(command="covey", args=words, env=dict(os.environ))) as client:
                box = (await client.call_tool("create_sandbox", {})).structured_content["sandbox"]
                return (await client.call_tool("run_command", {"sandbox": box, "command": ASK})).structured_content

        expected = self.secret()
        self.assertEqual(asyncio.run(ask())["stdout"].strip(), expected)

    def test_task(self):
        expected = self.secret()
        self.assertEqual(covey("task", "run", "--secret", "TOKEN=key", "dev", "--", "sh", "-c", ASK), expected)

    def test_stack(self):
        expected = self.secret()
        stack = "stack: s\nmachines:\n  web:\n    image: dev\n    secrets: [TOKEN=key]\n"
        covey("apply", "-f", "-", stdin=stack)
        self.addCleanup(covey, "rm", "-f", "web")
        self.assertEqual(sh(ASK, "web"), expected)

    def test_workspace(self):
        expected = self.secret()
        directory = self.enterContext(tempfile.TemporaryDirectory())
        commit = "git init -q; git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m empty"
        subprocess.check_call(commit, shell=True, cwd=directory)
        options = ["--name", "work", "--image", "dev", "--secret", "TOKEN=key", "--egress", "https://api.example"]
        self.addCleanup(covey, "rm", "-f", "work")
        covey("workspace", "open", *options, directory)
        self.assertEqual(sh(ASK, "work"), expected)
        self.assertTrue(json.loads(covey("vm", "inspect", "work", "-o", "json"))["spec"]["runtime"]["isolated"])
