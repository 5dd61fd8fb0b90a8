"""Stock clients reach the same hosts with a secret as without one.

FIXTURES has the tree of clients/fixture.sh. The node trusts the CA of api.example, and only the images trust that of
private.example. With PROXY, the node has no route to either, and that is its guest.proxy.
"""

import os
import shutil
import subprocess
import unittest

from support import Case, covey, eventually
from vault import HOST, digest, logged, sh, store

TREE = HOST / "tree"
OUTSIDE = os.environ["OUTSIDE"].split()
PROXY = os.environ.get("PROXY")
CLIENTS = {"curl", "git", "go", "grpc", "java", "node", "pip", "requests"}
API = "https://api.example:9443/"
PRIVATE = "https://private.example:9443/"
HOSTS = ["--for", "api.example:9443", "--for", "api.example:9444"]
PACKAGES = "/usr/local/lib/python3.13/dist-packages"
KEYTOOL = "keytool -importcert -noprompt -alias private -file /ca.pem"
CERTIFY = """
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
$new -subj /CN=private-ca -addext keyUsage=keyCertSign -keyout /site/ca.key -out /ca.pem
$new -subj /CN=private -CA /ca.pem -CAkey /site/ca.key -keyout /site/private.key -out /site/private.pem \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:private.example
"""
OWN_SETTINGS = f"""
git config --system http.sslCAInfo /ca.pem
printf '[global]\\ncert = /ca.pem\\n' >/etc/pip.conf
{KEYTOOL} -keystore /store.p12 -storepass its-own
"""
OWN_VARIABLES = [
    *(f"{name}=/ca.pem" for name in ("SSL_CERT_FILE", "CURL_CA_BUNDLE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH")),
    "NODE_EXTRA_CA_CERTS=/ca.pem",
    "JAVA_TOOL_OPTIONS=-Djavax.net.ssl.trustStore=/store.p12 -Djavax.net.ssl.trustStorePassword=its-own",
]
# The private CA stands for a public one, which is in the store of each program.
USUAL_STORES = f"""
rm -f /etc/gitconfig /etc/pip.conf
{KEYTOOL} -cacerts -storepass changeit
for file in {PACKAGES}/certifi/cacert.pem {PACKAGES}/grpc/_cython/_credentials/roots.pem; do
    (echo; cat /ca.pem) >>$file
done
cat /ca.pem >>/etc/ssl/certs/ca-certificates.crt
"""
NO_BUNDLE = "find /etc/ssl/certs -maxdepth 1 ! -type d -delete; rm -r /usr/local/share/ca-certificates"


def within(command):
    """A PID namespace ends all that the command has started."""
    options = ["--mount", "--pid", "--fork", "--kill-child", f"--mount-proc={TREE}/proc"]
    return ["unshare", *options, "chroot", TREE, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", command]


def change(script):
    subprocess.run(within(script), check=True, capture_output=True)


def start_servers():
    servers = subprocess.Popen([*OUTSIDE, *within("/clients/servers.sh")])
    unittest.addModuleCleanup(servers.wait)
    unittest.addModuleCleanup(servers.kill)
    eventually(lambda: subprocess.check_output([*OUTSIDE, "ss", "-Hltn", "sport", "=", "9444"]))


def setUpModule():
    subprocess.check_call(["cp", "-a", f"{os.environ['FIXTURES']}/tree", TREE])
    (TREE / "site").mkdir()
    for part in ("key", "pem"):
        shutil.copy(f"{os.environ['SITES']}/site.{part}", TREE / "site")
    change(CERTIFY)
    start_servers()
    if PROXY:
        subprocess.check_call(["ip", "route", "add", "unreachable", "203.0.113.1"])


class Situation(Case):
    def setUp(self):
        self.value = digest(store("create", "api", *HOSTS))
        self.addCleanup(covey, "secret", "rm", "api")

    def boot(self, script, *variables):
        change(script)
        covey("image", "register", "clients", TREE, "--init", "none")
        self.addCleanup(covey, "image", "rm", "clients")
        covey("vm", "create", "--name", "agent", "-m", "1G", *(f"--env={text}" for text in variables), "clients")
        self.addCleanup(covey, "rm", "-f", "agent")

    def start(self, group, clients=CLIENTS):
        covey("exec", "agent", "--", "/clients/clients.sh", "start", f"/tmp/{group}", *clients)

    def ask(self, group, url, token="plain", vm="agent"):
        lines = covey("exec", vm, "--", "/clients/clients.sh", "ask", f"/tmp/{group}", url, token).splitlines()
        return dict(line.split(" ", 1) for line in lines)

    def expect(self, group, url, token, reply, clients=CLIENTS, vm="agent"):
        replies = self.ask(group, url, token, vm)
        self.assertEqual({name: replies[name] for name in clients}, dict.fromkeys(clients, reply), (group, url))

    def compare(self, trusting=CLIENTS, reaching=CLIENTS):
        """`trusting` are the clients that the image lets reach private.example, and `reaching` api.example."""
        self.start("before")
        self.expect("before", API, "plain", digest("plain"), reaching)
        self.expect("before", PRIVATE, "plain", digest("plain"), trusting)
        covey("vm", "set", "agent", "--secret", "TOKEN=api")
        self.token = sh("echo $TOKEN")
        self.start("after")
        for group in ("before", "after"):
            self.expect(group, API, self.token, self.value, reaching)
            self.expect(group, PRIVATE, self.token, digest(self.token), trusting)


class Images(Situation):
    def test_1_settings_of_its_own(self):
        self.boot(OWN_SETTINGS, *OWN_VARIABLES)
        self.compare()

    def test_2_a_bundle_and_copies(self):
        self.boot(USUAL_STORES, "NODE_EXTRA_CA_CERTS=/ca.pem")
        self.compare()
        covey("vm", "suspend", "agent")
        covey("vm", "resume", "agent")
        self.expect("before", API, self.token, self.value)
        copy = covey("fork", "-q", "agent")
        self.addCleanup(covey, "rm", "-f", copy)
        self.expect("before", API, self.token, self.value, vm=copy)

        # The node cannot verify this server, so the clients get to decide, and no value is sent.
        self.value = digest(store("set", "api", "--for", "private.example:9443", "--for", "private.example:9444"))
        self.expect("before", PRIVATE, self.token, digest(self.token))
        self.assertTrue(logged(name="private.example", detail="not trusted; if it has not expired, add its CA"))

    def test_3_no_bundle(self):
        self.boot(NO_BUNDLE)
        # Debian's git reads only the bundle, and Node has none of these CAs built in.
        self.compare(trusting={"grpc", "java", "pip", "requests"}, reaching=CLIENTS - {"git"})
        sh("cp /ca.pem /usr/local/share/ca-certificates/private.crt; update-ca-certificates")
        self.expect("before", API, self.token, self.value)
        self.expect("before", PRIVATE, "plain", digest("plain"), {"curl", "git", "requests"})


class Proxy(Situation):
    def test_through_the_proxy(self):
        self.boot(USUAL_STORES, "NODE_EXTRA_CA_CERTS=/ca.pem")
        self.assertIn("curl: (7)", sh(f"curl -sS --noproxy '*' {API}"))
        self.compare()
        self.assertTrue(logged(kind="https", name="api.example", port=9444, detail="sent secret api"))

        # The rules name no proxy, and hold behind it.
        rules = "GET https://api.example:9443,https://api.example:9444/Site/*,GET http://other.example:8080/a"
        covey("vm", "set", "agent", "--egress", rules)
        self.expect("before", API, self.token, self.value)
        self.assertIn("because of its method", sh(f"curl -sS {API} -d x"))
        self.assertIn("403", sh(f"curl -sS {PRIVATE}"))
        self.assertEqual(sh("curl -sS http://other.example:8080/a"), digest(""))
        self.assertIn("because of its path", sh("curl -sS http://other.example:8080/b"))
        self.assertIn("because of its host", sh("curl -sS http://api.example:8080/a"))
        sh(f"curl -x 198.51.100.1:3128 {API}")
        self.assertTrue(logged(verdict="denied", address="198.51.100.1", detail="no egress rule allows this address"))

        covey("vm", "set", "agent", "--egress", "open")
        self.value = digest(store("set", "api", "--for", "private.example:9443"))
        self.assertEqual(sh(f'curl -sS {PRIVATE} -H "Authorization: Bearer $TOKEN"'), digest(self.token))

    def test_a_proxy_on_the_host(self):
        """The egress policy does not apply to it, and the network's host access does."""
        subprocess.check_call(["ip", "address", "add", "203.0.113.77/32", "dev", "lo"])
        (TREE / "site/host.conf").write_text("Port 3128\nLogLevel Error\nUpstream http 203.0.113.2:3128\n")
        relay = subprocess.Popen(within("tinyproxy -d -c /site/host.conf"))
        self.addCleanup(relay.wait)
        self.addCleanup(relay.kill)
        self.boot("true", "https_proxy=http://203.0.113.77:3128")
        covey("vm", "set", "agent", "--secret", "TOKEN=api", "--egress", "closed")
        ask = f'curl -sS -m 60 {API} -H "Authorization: Bearer $TOKEN"'
        self.assertIn("curl: (7)", sh(ask))
        covey("network", "set", "default", "--host-access")
        self.addCleanup(covey, "network", "set", "default", "--no-host-access")
        self.assertEqual(sh(ask), self.value)


class Streams(Situation):
    def test_large_parallel_and_revoked(self):
        """nginx sends GOAWAY after 20 requests."""
        self.boot("true")
        covey("vm", "set", "agent", "--secret", "TOKEN=api")
        curl = 'curl -sS --http2 -H "Authorization: Bearer $TOKEN"'
        self.assertEqual(sh(f"{curl} -Z '{API}[1-100]'").split(), [self.value] * 100)
        large = f"{curl} {API}megabytes/16 | (sleep 2; {curl} --data-binary @- {API})"
        self.assertEqual(sh(large), digest("\0" * (16 << 20)))
        self.assertIn(f"x-seen: Bearer {sh('echo $TOKEN')}", sh(f"{curl} -i {API}"))
        covey("exec", "-d", "agent", "--", "sh", "-c", f"({curl} -N {API}stream; echo ended) >/tmp/stream 2>&1")
        eventually(lambda: "tick" in sh("cat /tmp/stream"))
        covey("vm", "set", "agent", "--no-secret", "TOKEN")
        eventually(lambda: "ended" in sh("cat /tmp/stream"))
