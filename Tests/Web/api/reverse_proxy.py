"""Runs the nginx server block of docs/HOWTO-http.md in front of a daemon that listens on 127.0.0.1:7480."""

import os
import re
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import requests
from websockets.sync.client import connect

ROOT = Path(__file__).resolve().parents[3]
NGINX = ROOT / ".build/nginx/usr/sbin/nginx"
PORT, TIMEOUT = 7481, 300
API = f"https://localhost:{PORT}/v1"


def covey(*arguments):
    return subprocess.check_output([os.environ["COVEY"], *arguments], text=True, timeout=TIMEOUT).strip()


class ReverseProxy(unittest.TestCase):
    def start_nginx(self):
        """Returns the path of its certificate."""
        directory = self.enterContext(tempfile.TemporaryDirectory())
        request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout covey.key -out covey.pem -subj /CN=localhost"
        subprocess.run(
            [*request.split(), "-addext", "subjectAltName=DNS:localhost"], cwd=directory, check=True, capture_output=True
        )
        (block,) = re.findall(r"(?ms)^```nginx\n(.*?)^```$", (ROOT / "docs/HOWTO-http.md").read_text())
        block = block.replace("listen 443", f"listen 127.0.0.1:{PORT}").replace("/etc/nginx", directory)
        paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        Path(directory, "nginx.conf").write_text(
            f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {paths}\n{block}}}"
        )
        nginx = subprocess.Popen([NGINX, "-p", directory, "-e", "stderr", "-c", "nginx.conf"])
        self.addCleanup(nginx.wait)
        self.addCleanup(nginx.kill)
        deadline = time.monotonic() + TIMEOUT
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", PORT)) == 0:
                    return f"{directory}/covey.pem"
            self.assertTrue(nginx.poll() is None and time.monotonic() < deadline, "nginx did not start")
            time.sleep(0.1)

    def test_streams_uploads_and_websockets(self):
        certificate = self.start_nginx()
        auth = {"Authorization": f"Bearer {covey('token', 'create', 'proxy', '--role', 'operator')}"}
        self.addCleanup(covey, "token", "rm", "proxy")
        http = self.enterContext(requests.Session())
        http.trust_env, http.verify = False, certificate
        http.headers.update({**auth, "Origin": f"https://localhost:{PORT}"})

        program = {"arguments": ["sh", "-c", "echo serving; exec sleep 3600"]}
        machine = {"name": "proxied", "image": "busybox", "program": program}
        http.post(f"{API}/vms?wait", json=machine, timeout=TIMEOUT).raise_for_status()
        self.addCleanup(covey, "rm", "--force", "proxied")

        # Neither stream ends, so a proxy that buffers delivers nothing.
        for route, text in (("watch/vms", b"proxied"), ("vms/proxied/logs?follow", b"serving")):
            with http.get(f"{API}/{route}", stream=True, timeout=TIMEOUT) as response:
                self.assertTrue(any(text in line for line in response.iter_lines(chunk_size=None)))

        content = os.urandom(3 << 20)
        http.put(f"{API}/vms/proxied/file?path=/big", data=content, timeout=TIMEOUT).raise_for_status()
        self.assertEqual(covey("exec", "proxied", "--", "stat", "-c", "%s", "/big"), str(len(content)))

        url = f"wss://localhost:{PORT}/v1/vms/proxied/console"
        context = ssl.create_default_context(cafile=certificate)
        with connect(url, additional_headers=auth, ssl=context, proxy=None, open_timeout=TIMEOUT) as console:
            self.assertTrue(console.recv(timeout=TIMEOUT))


if __name__ == "__main__":
    unittest.main()
