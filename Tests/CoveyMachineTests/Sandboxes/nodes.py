"""A sandbox is used through each node in NODES, over TLS, and after it has moved."""

import os
import tempfile

from support import Case, covey

SHELL = ["/bin/sh", "-c"]


class Nodes(Case):
    def test_any_node_serves_a_sandbox(self):
        authority = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(covey("auth", "ca"), file=authority, flush=True)
        os.environ["SSL_CERT_FILE"] = authority.name
        import httpx
        from e2b import Sandbox

        box = self.keep(Sandbox.create("busybox", timeout=900))
        box.files.write("/tmp/log", "")
        watcher = box.files.watch_dir("/tmp")
        writer = box.commands.run("cat >/tmp/log", shell=SHELL, background=True, stdin=True, timeout=0)
        writer.disconnect()
        urls = os.environ["NODES"].split()
        for url in urls:
            signed = box.download_url("/etc/hostname").replace(os.environ["E2B_SANDBOX_URL"], url)
            self.assertEqual(httpx.get(signed, timeout=60).text.strip(), box.sandbox_id)
            other = Sandbox.connect(box.sandbox_id, api_url=url, sandbox_url=url)
            other.commands.send_stdin(writer.pid, url)
            other.files.write("/tmp/big", url * 100_000)
            self.assertEqual(other.commands.run("cat /tmp/big", shell=SHELL).stdout, url * 100_000)
        covey("vm", "migrate", box.sandbox_id)
        handle = box.commands.connect(writer.pid)
        handle.close_stdin()
        handle.wait()
        self.assertEqual(box.files.read("/tmp/log"), "".join(urls))
        self.assertEqual({event.name for event in watcher.get_new_events()}, {"log", "big"})
