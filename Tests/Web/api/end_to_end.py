"""Uses real VMs over HTTP with TLS. REGISTRY is an empty registry, and KERNEL_PACKAGE a Debian kernel package."""

import hashlib
import io
import json
import os
import random
import socket
import ssl
import struct
import subprocess
import tarfile
import tempfile
import time
import unittest
from pathlib import Path
from urllib.parse import quote

import examples
import requests
from client import PATIENCE, authorization, covey, eventually
from websockets.exceptions import ConnectionClosedError, InvalidStatus
from websockets.sync.client import connect

ADDRESS = ("198.51.100.2", 7480)
API = "{}:{}/v1".format(*ADDRESS)
MIB = 1 << 20


def root_file_system(marker):
    """A tar archive with busybox, and the marker in /marker."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.add("/bin", "bin", recursive=False, filter=as_directory)
        tar.add(Path("/bin/busybox").resolve(), "bin/busybox")
        for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split():
            if name != "busybox":
                link = tarfile.TarInfo(f"bin/{name}")
                link.type, link.linkname = tarfile.SYMTYPE, "busybox"
                tar.addfile(link)
        entry = tarfile.TarInfo("marker")
        entry.size = len(marker)
        tar.addfile(entry, io.BytesIO(marker.encode()))
    return archive.getvalue()


def as_directory(entry):
    entry.type, entry.linkname, entry.mode = tarfile.DIRTYPE, "", 0o755
    return entry


def push(name):
    """Pushes an image whose marker is its name, and returns its reference."""
    reference = f"{os.environ['REGISTRY']}/test/{name}:1"
    script = """
        cat >layer.tar
        umoci init --layout layout
        umoci new --image layout:image
        umoci raw add-layer --image layout:image layer.tar
        skopeo --insecure-policy copy -q --dest-tls-verify=false oci:layout:image "docker://$0"
    """
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["sh", "-ec", script, reference], input=root_file_system(name), cwd=directory, check=True)
    return reference


def expect(websocket, text):
    seen = b""
    while text not in seen:
        message = websocket.recv(PATIENCE)
        seen += message if isinstance(message, bytes) else b""


class EndToEnd(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        ca = cls.directory / "ca.pem"
        ca.write_text(covey("auth", "ca"))
        cls.tls = ssl.create_default_context(cafile=ca)
        cls.auth = authorization("end-to-end", "cluster-admin")
        cls.http = cls.enterClassContext(requests.Session())
        cls.http.trust_env, cls.http.verify = False, str(ca)
        cls.http.headers.update(cls.auth)
        cls.image = push("box")
        cls.call("GET", f"images/{quote(cls.image, safe='')}", status=404)
        cls.created = cls.call(
            "POST",
            "vms?wait",
            json={"name": "box", "image": cls.image, "program": {"arguments": ["sleep", "9999"]}},
        ).json()
        cls.addClassCleanup(cls.call, "DELETE", "vms/box?force&wait")

    @classmethod
    def call(cls, method, path, status=200, **more):
        response = cls.http.request(method, f"https://{API}/{path}", timeout=PATIENCE, **more)
        assert response.status_code == status, f"{method} {path}: {response.status_code} {response.text[:500]}"
        return response

    def shell(self, script, vm="box"):
        result = self.call("POST", f"vms/{vm}/exec", json={"command": ["sh", "-c", script]}).json()
        self.assertEqual(result["exitCode"], 0, result)
        return result["stdout"]

    def socket(self, path, headers=None):
        return connect(
            f"wss://{API}/{path}",
            additional_headers=self.auth if headers is None else headers,
            ssl=self.tls,
            proxy=None,
            open_timeout=PATIENCE,
        )

    def run_task(self, name, **vm):
        """Returns the output of a task that must succeed."""
        self.call("POST", "tasks", json={"vm": {"name": name, **vm}})
        self.addCleanup(self.call, "DELETE", f"tasks/{name}")

        def status():
            return self.call("GET", f"tasks/{name}").json()["status"]

        eventually(f"task {name} has a result", lambda: status()["phase"] in ("succeeded", "failed"))
        self.assertEqual(status()["phase"], "succeeded", status())
        return self.call("GET", f"tasks/{name}/logs").text

    def test_manual(self):
        examples.check_examples(self, lambda section: section == examples.TLS)

    def test_only_tls_1_3_is_served(self):
        with self.assertRaises(requests.ConnectionError):
            self.http.get(f"http://{API}/version", timeout=PATIENCE)
        old = ssl.create_default_context(cafile=self.http.verify)
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        with socket.create_connection(ADDRESS, PATIENCE) as plain, self.assertRaises((ssl.SSLError, ConnectionError)):
            old.wrap_socket(plain, server_hostname=ADDRESS[0])

    def test_creating_a_vm_pulls_its_image(self):
        self.assertEqual(self.created["virtualMachine"]["status"]["phase"], "running")
        self.assertEqual(self.shell("cat /marker"), "box")
        self.assertEqual(self.call("GET", f"images/{quote(self.image, safe='')}").json()["status"]["state"], "ready")

    def test_submitting_a_task_pulls_its_image(self):
        self.assertEqual(self.run_task("pulled", image=push("job"), program={"arguments": ["cat", "/marker"]}), "job")

    def test_an_image_that_the_registry_lacks_creates_nothing(self):
        image = f"{os.environ['REGISTRY']}/test/absent:1"
        problem = self.call("POST", "vms", status=404, json={"name": "absent", "image": image}).json()
        self.assertIn("test/absent", problem["detail"])
        self.call("GET", "vms/absent", status=404)

    def test_a_vm_is_what_inspect_prints(self):
        def same():
            printed = json.loads(covey("vm", "inspect", "box", "-o", "json"))
            served = self.call("GET", "vms/box").json()
            if printed["metadata"]["revision"] != served["metadata"]["revision"]:
                return False
            self.assertEqual(served, printed)
            return True

        eventually("both read one revision", same)

    def start(self, script, options=""):
        """Returns the WebSocket of a new shell, and its exec's ID."""
        query = "&".join(f"program.arguments={quote(word)}" for word in ("sh", "-c", script))
        process = self.enterContext(self.socket(f"vms/box/terminal?{query}{options}"))
        return process, json.loads(process.recv(PATIENCE))["started"]

    def test_a_terminal_is_resized_and_outlives_its_websocket(self):
        script = "trap 'stty size' WINCH; stty size; while :; do sleep 0.1; done"
        terminal, started = self.start(script, "&program.terminal&size.columns=80&size.rows=24")
        expect(terminal, b"24 80")
        terminal.send(json.dumps({"resize": {"columns": 132, "rows": 43}}))
        expect(terminal, b"43 132")
        terminal.close()
        with self.socket(f"vms/box/attach?exec={started}") as again:
            again.send(json.dumps({"resize": {"columns": 90, "rows": 20}}))
            expect(again, b"20 90")
            again.send(json.dumps({"signal": 1}))
            self.assertEqual(json.loads(list(again)[-1]), {"exited": {"code": 129, "signal": 1, "timedOut": False}})
            self.assertEqual(again.close_code, 1000)

    def wait_for_exit(self, started):
        def running():
            return [item["id"] for item in self.call("GET", "vms/box/execs").json()["items"] if item["running"]]

        eventually("the process has exited", lambda: started not in running())

    def test_every_end_of_the_websocket_hangs_up_a_process_without_a_terminal(self):
        ends = {
            "closed": lambda process: process.close(),
            "cut": lambda process: process.socket.shutdown(socket.SHUT_RDWR),
            "invalid": lambda process: process.send('{"size": 1}'),
        }
        for name, end in ends.items():
            with self.subTest(name):
                script = f"trap 'echo hup >/hup-{name}; exit' HUP; echo ready; while :; do sleep 0.1; done"
                process, started = self.start(script)
                expect(process, b"ready")
                end(process)
                self.wait_for_exit(started)
                self.assertEqual(self.shell(f"cat /hup-{name}"), "hup\n")

    def test_a_client_that_leaves_while_its_process_starts_leaves_nothing_running(self):
        head = f"POST /v1/vms/box/exec HTTP/1.1\r\nHost: {ADDRESS[0]}\r\nAuthorization: {self.auth['Authorization']}\r\n"
        body = json.dumps({"command": ["sleep", "4242"]})
        for milliseconds in range(0, 60, 5):
            plain = socket.create_connection(ADDRESS, PATIENCE)
            # Closing then sends a reset, which the daemon sees at once.
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with self.tls.wrap_socket(plain, server_hostname=ADDRESS[0]) as connection:
                connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
                # The delay only spreads the resets over the steps of a start.
                time.sleep(milliseconds / 1000)
        eventually("no process is left", lambda: "sleep 4242" not in self.shell("ps"))

    def test_websocket_errors(self):
        with self.assertRaises(InvalidStatus) as refusal:
            self.enterContext(self.socket("vms/box/dial?port=80", headers={}))
        self.assertEqual(refusal.exception.response.status_code, 401)
        with self.socket("vms/box/terminal?program.arguments=cat&program.standardInput") as process:
            self.assertIn("started", json.loads(process.recv(PATIENCE)))
            process.send('{"size": 1}')
            while "error" not in (message := json.loads(process.recv(PATIENCE))):
                pass
            self.assertEqual(message["error"]["status"], 400)
            self.assertRaises(ConnectionClosedError, process.recv, PATIENCE)
            self.assertEqual(process.close_code, 1008)

    def test_a_command_is_killed_at_its_timeout(self):
        result = self.call("POST", "vms/box/exec", json={"command": ["sleep", "999"], "timeout": "200ms"}).json()
        self.assertEqual((result["timedOut"], result["exitCode"]), (True, 137))

    def test_a_large_file_comes_back_identical(self):
        # Larger than every limit on a message, and not a multiple of tar's block.
        content = random.Random(1).randbytes(24 * MIB + 123)
        self.call("PUT", "vms/box/file?path=/large&mode=600", data=content)
        self.assertEqual(self.shell("stat -c '%s %a' /large"), f"{len(content)} 600\n")
        returned = self.call("GET", "vms/box/file?path=/large").content
        self.assertEqual(hashlib.sha256(returned).hexdigest(), hashlib.sha256(content).hexdigest())

    def test_a_sparse_file_keeps_its_holes(self):
        sparse = self.directory / "sparse"
        with sparse.open("wb") as file:
            for offset in (3 * MIB + 1, 40 * MIB):
                file.seek(offset)
                file.write(b"data")
            file.truncate(64 * MIB)
        archive = subprocess.check_output(["tar", "-cS", "--format=pax", "-C", self.directory, "sparse"])
        self.call("PUT", "vms/box/archive?path=/", data=archive)
        self.assertLess(int(self.shell("stat -c %b /sparse")) * 512, MIB)
        # The guest sends only the data, so the daemon has to fill in the holes.
        returned = self.call("GET", "vms/box/file?path=/sparse").content
        self.assertEqual(hashlib.sha256(returned).hexdigest(), hashlib.sha256(sparse.read_bytes()).hexdigest())

    def test_an_upload_that_is_cut_off_leaves_no_partial_file(self):
        self.shell("mkdir /cut; echo old >/cut/kept")

        def open_files():
            return self.shell("ls -l /proc/[0-9]*/fd 2>/dev/null | grep ' /cut/' || true")

        for name in ("kept", "new"):
            plain = socket.create_connection(ADDRESS, PATIENCE)
            with self.tls.wrap_socket(plain, server_hostname=ADDRESS[0]) as connection:
                head = (
                    f"PUT /v1/vms/box/file?path=/cut/{name} HTTP/1.1\r\nHost: {ADDRESS[0]}\r\n"
                    f"Authorization: {self.auth['Authorization']}\r\nContent-Length: {2 * MIB}\r\n\r\n"
                )
                connection.sendall(head.encode() + b"x" * MIB)
                eventually("the guest is writing", open_files)
            eventually("the guest has given up", lambda: not open_files() and self.shell("ls -A /cut") == "kept\n")
            self.assertEqual(self.shell("cat /cut/kept"), "old\n")

    def test_an_uploaded_kernel_boots_an_uploaded_image(self):
        with open(os.environ["KERNEL_PACKAGE"], "rb") as package:
            kernel = self.call("POST", "import/kernel?name=uploaded&wait", data=package).json()["kernel"]
        # An iterator is sent in chunks.
        chunks = iter([root_file_system("uploaded")])
        image = self.call("POST", "import/image?name=uploaded&wait", data=chunks).json()["image"]
        self.assertEqual((kernel["status"]["state"], image["status"]["state"]), ("ready", "ready"))
        output = self.run_task(
            "uploaded", image="uploaded", kernel="uploaded", program={"arguments": ["cat", "/marker"]}
        )
        self.assertEqual(output, "uploaded")

    def test_a_snapshot_is_exported_and_imported(self):
        self.shell("echo before >/state")
        self.call("POST", "snapshots?wait", json={"machine": "box", "name": "saved"})
        exported = self.call("GET", "snapshots/saved/export").content
        rest = self.call("GET", f"snapshots/saved/export?offset={len(exported) - 1000}").content
        self.assertEqual(rest, exported[-1000:])
        self.call("DELETE", "snapshots/saved?wait")
        imported = self.call("POST", "import/snapshot?name=back", data=exported).json()
        self.addCleanup(self.call, "DELETE", "snapshots/back?wait")
        self.assertNotIn("obstacle", imported)
        self.call("POST", "snapshots/back/restore?wait", json={"newName": "copy"})
        self.addCleanup(self.call, "DELETE", "vms/copy?force&wait")
        self.assertEqual(self.shell("cat /state", vm="copy"), "before\n")


if __name__ == "__main__":
    unittest.main()
