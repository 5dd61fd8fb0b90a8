"""Keys, tokens, ports, limits and failures."""

import contextlib
import http.client
import os
import re
import socket
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

import e2b
from e2b import Sandbox
from support import ADDRESS, Case, covey, envd, eventually, request, restart_daemon, variables

ECHO = """
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
class Echo(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(101 if self.headers["Upgrade"] else 418)
        self.send_header("Content-Type", "text/html")
        if self.headers["Upgrade"]:
            self.send_header("Connection", "Upgrade")
            self.send_header("Upgrade", "websocket")
        self.end_headers()
        self.wfile.write(f"{self.path} {self.headers['E2B-Traffic-Access-Token']} ".encode())
        self.wfile.write(self.rfile.read(4 if self.headers["Upgrade"] else int(self.headers["Content-Length"] or 0)))
ThreadingTCPServer(("", 8000), Echo).serve_forever()
"""


def failed_logins():
    return covey("audit", "ls", "--denied").count("unauthenticated")


class Guards(Case):
    @classmethod
    def setUpClass(cls):
        cls.box = Sandbox.create(timeout=1800)
        cls.addClassCleanup(cls.box.kill)
        cls.box.commands.run('python -c "$ECHO"', envs={"ECHO": ECHO}, background=True, timeout=0).disconnect()
        cls.host = {"Host": cls.box.get_host(8000)}
        eventually(lambda: request("/", cls.host)[0] == 418)

    def test_keys(self):
        box = self.box
        self.refused(e2b.AuthenticationException, "covey e2b env", Sandbox.create, api_key="e2b_00")
        viewer = variables("--role", "viewer")["E2B_API_KEY"]
        self.refused(e2b.SandboxException, "vm:create", Sandbox.create, api_key=viewer)
        seen = Sandbox.connect(box.sandbox_id, timeout=1, api_key=viewer)
        self.refused(e2b.SandboxException, "vm:use", seen.commands.run, "true")
        covey("token", "rm", viewer[4:20])
        self.refused(e2b.AuthenticationException, "revoked", seen.is_running)

        other = variables("--tenant", "other")["E2B_API_KEY"]
        self.assertFalse(Sandbox.kill(box.sandbox_id, api_key=other))
        covey("kernel", "share", covey("kernel", "ls", "-q"))
        covey("quota", "set", "other", "--vms", "0")
        self.refused(e2b.RateLimitException, "quota", Sandbox.create, "busybox", api_key=other)
        for _ in range(5):
            box.commands.run("true")
        succeeded = rf"token:\S*e2b-.*Exec +{box.sandbox_id} +ok"
        eventually(lambda: len(re.findall(succeeded, covey("audit", "ls", "-n", "5"))) == 5)

    def test_tokens(self):
        box, before = self.box, failed_logins()
        wrong = [{"E2b-Sandbox-Id": box.sandbox_id + "-1"}, {"X-Access-Token": box.traffic_access_token}]
        self.assertEqual([request("/health", envd(box) | more)[0] for more in [{}, *wrong]], [204, 401, 401])
        self.assertEqual(request("/v1/vms", {"Authorization": f"Bearer {box._envd_access_token}"})[0], 401)
        for port in (49983, 49999):
            self.assertEqual(request("/contexts", {"Host": box.get_host(port)})[0], 401)
        url = box.download_url("/etc/passwd")
        self.assertEqual(request(url)[2]["Content-Disposition"], "attachment")
        self.assertEqual(request(url, method="POST", body=b"")[0], 401)
        for bad in (url.replace("passwd", "shadow"), box.download_url("/etc/passwd", use_signature_expiration=-5)):
            self.assertEqual(request(bad)[0], 401)
        self.assertGreaterEqual(failed_logins() - before, 7)

    def test_ports(self):
        status, body, headers = request("/v1/vms?a=%ff{|}", self.host, body=b"x" * 300_000)
        self.assertEqual((status, headers["Content-Type"]), (418, "text/html"))
        self.assertEqual(body, b"/v1/vms?a=%ff{|} None " + b"x" * 300_000)
        self.assertEqual(request("/", envd(self.box) | {"E2b-Sandbox-Port": "8000"})[0], 400)
        with socket.create_connection(ADDRESS.split(":"), 120) as connection, connection.makefile("rb") as reader:
            head = f"GET /s HTTP/1.1\r\nHost: {self.host['Host']}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
            connection.sendall(head.encode())
            self.assertIn(b" 101 ", reader.readline())
            connection.sendall(b"ping")
            self.assertTrue(reader.read().endswith(b"\r\n\r\n/s None ping"))

    def test_the_default_url_of_a_port_works_from_a_program(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        environment = os.environ | variables("--ca-bundle", f"{directory}/ca.pem")
        program = "import httpx, sys; print(httpx.get(sys.argv[1], timeout=120).text, end='')"
        for client in ([sys.executable, "-c", program], ["curl", "-sS"]):
            for scheme in ("http", "https"):
                url = f"{scheme}://{self.box.get_host(8000)}/page"
                self.assertEqual(subprocess.check_output([*client, url], env=environment, timeout=180), b"/page None ")

    def test_a_command_keeps_its_path_and_runs_on_after_a_disconnect(self):
        run = self.box.commands.run
        self.assertRegex(run("echo $PATH", envs={"PATH": "/opt/x:/usr/bin"}).stdout, "/opt/x:/usr/bin$")
        run("head -c 30M /dev/zero; touch /tmp/written", background=True, timeout=0).disconnect()
        eventually(lambda: self.box.files.exists("/tmp/written"))

    def test_a_private_sandbox_from_a_pool_sleeps_and_wakes(self):
        self.addCleanup(Sandbox.delete_snapshot, self.box.create_snapshot("warm").snapshot_id)
        covey("pool", "create", "base", "--from", "warm", "--size", "1")
        self.addCleanup(covey, "pool", "rm", "base")
        self.refused(e2b.SandboxException, "memoryMB", Sandbox.create, memory_mb=1024)
        options = {"network": {"allow_public_traffic": False}, "lifecycle": {"on_timeout": "pause", "auto_resume": True}}
        box = self.keep(Sandbox.create(idempotency_key="once", **options))
        self.assertEqual(Sandbox.create(idempotency_key="once", **options).sandbox_id, box.sandbox_id)
        address = self.box.commands.run("hostname -I").stdout.split()[0]
        probe = f"curl -sm 3 {address}:8000/; getent hosts {address}; true"
        self.assertIn(self.box.sandbox_id, self.box.commands.run(probe).stdout)
        self.assertEqual(box.commands.run(probe).stdout, "")
        box.set_timeout(0)
        eventually(lambda: box.get_info().state == e2b.SandboxState.PAUSED)
        host = {"Host": box.get_host(8000)}
        self.assertEqual(request("/", host)[0], 403)
        self.assertEqual(request("/", host | {"E2B-Traffic-Access-Token": box.traffic_access_token})[1], b"/ None ")
        box.pause(keep_memory=False)
        self.assertFalse(box.is_running())
        self.refused(e2b.SandboxException, "connect to it first", box.fork)
        self.assertEqual(box.connect().commands.list(), [])

        box.files.write("new/file", "yes")
        box.files.rename("new/file", "kept")
        covey("kill", "--power-off", box.sandbox_id)
        self.assertEqual(box.connect().files.read("kept"), "yes")

    def test_a_failed_write_keeps_the_old_content(self):
        files, run = self.box.files, self.box.commands.run
        run("mount -t tmpfs -o size=1m none /mnt; echo old >/mnt/a", user="root")
        for name, size in (("a", 700_000), ("a", 2_000_000), ("b", 2_000_000)):
            self.refused(e2b.NotEnoughSpaceException, "space", files.write, f"/mnt/{name}", bytes(size))
        count = "pgrep -cf 'covey-file[s]' || true"
        for name in "ab":
            with contextlib.closing(http.client.HTTPConnection(ADDRESS)) as connection:
                connection.request("POST", f"/files?path=/mnt/{name}", b"new", envd(self.box) | {"Content-Length": "9"})
                eventually(lambda: run(count).stdout == "1\n")
            eventually(lambda: run(count).stdout == "0\n")
        self.assertEqual(run("ls /mnt; cat /mnt/a").stdout, "a\nold\n")

    def test_writes_to_one_path_take_turns(self):
        files, run = self.box.files, self.box.commands.run
        with ThreadPoolExecutor() as pool:
            with contextlib.closing(http.client.HTTPConnection(ADDRESS)) as first:
                first.request("POST", "/files?path=/tmp/turns", b"first", envd(self.box) | {"Content-Length": "9"})
                eventually(lambda: files.exists("/tmp/turns"))
                second = pool.submit(files.write, "/tmp/turns", "second", request_timeout=300)
                eventually(lambda: second.done() or int(run("pgrep -cf 'covey-file[s]' || true").stdout) >= 2)
            # The first write was cut off, and removes the file that it created.
            second.result()
        self.assertEqual(files.read("/tmp/turns"), "second")

    def test_limits(self):
        files = self.box.files
        files.make_dir("deep/" * 70)
        self.assertEqual(len(files.list("deep", depth=64)), 64)
        self.refused(e2b.InvalidArgumentException, "64 levels", files.list, "deep", depth=65)
        for path in ("", "/", "a\0b", "a" * 5000):
            self.refused(e2b.InvalidArgumentException, "", files.remove, path)
        files.write("/proc/sys/fs/inotify/max_user_instances", "1")
        self.addCleanup(files.watch_dir("deep").stop)
        self.refused(e2b.RateLimitException, "too many watchers", files.watch_dir, "deep")
        self.refused(e2b.SandboxException, "volumeMounts", Sandbox.create, volume_mounts={"/data": "data"})
        self.refused(e2b.SandboxException, "404.*nothing", Sandbox.create, "nothing")

    def test_z_a_daemon_restart_keeps_tokens_processes_and_watchers(self):
        box = self.box
        watcher = box.files.watch_dir("/srv")
        box.files.write("/srv/a", "1")
        restart_daemon()
        self.assertEqual(request(box.download_url("/srv/a"))[:2], (200, b"1"))
        self.assertEqual(watcher.get_new_events()[0].name, "a")
        self.assertTrue(box.commands.kill(box.commands.list()[0].pid))
