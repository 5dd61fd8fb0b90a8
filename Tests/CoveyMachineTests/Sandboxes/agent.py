"""covey mcp with the official client."""

import asyncio
import json
import os
import subprocess
import unittest

from mcp import Client, StdioServerParameters
from support import covey, eventually

PROGRAM = 'int puts(const char *);\nint main() { puts("intact"); }\n'


def is_clean():
    return "mcp-" not in covey("ps", "-aq") + covey("snapshot", "ls", "-q")


class Agent(unittest.IsolatedAsyncioTestCase):
    async def call(self, tool, sandbox=None, error=None, **arguments):
        result = await self.client.call_tool(tool, arguments | ({"sandbox": sandbox} if sandbox else {}))
        self.assertEqual(result.is_error, error is not None, result.content)
        self.assertIn(error or "", result.content[0].text)
        return result.structured_content

    async def sh(self, sandbox, command):
        return (await self.call("run_command", sandbox, command=command, timeout=300))["stdout"]

    async def test_a_broken_fork_leaves_the_original_intact(self):
        covey("vm", "create", "--no-start", "--name", "foreign", "busybox")
        self.addCleanup(covey, "rm", "foreign")
        server = StdioServerParameters(command="covey", args=["mcp", "--max", "2"], env=dict(os.environ))
        async with Client(server) as self.client:
            self.assertEqual(self.client.protocol_version, "2026-07-28")
            self.assertIn("revert_sandbox", [tool.name for tool in (await self.client.list_tools()).tools])
            one = (await self.call("create_sandbox"))["sandbox"]
            await self.call("write_file", one, path="a.c", content=PROGRAM)
            self.assertEqual(await self.sh(one, "make -s a && ./a; ls /sys/class/net"), "intact\nlo\n")
            two = (await self.call("fork_sandbox", one))["sandbox"]
            await self.call("revert_sandbox", two, error="no such checkpoint")
            await asyncio.gather(self.call("checkpoint_sandbox", two), self.call("checkpoint_sandbox", two))
            await self.sh(two, "sudo rm a.c /lib64")
            self.assertEqual(await self.sh(two, "./a"), "")
            await self.call("read_file", two, path="a.c", error="No such file")
            self.assertEqual(await self.sh(one, "./a"), "intact\n")
            await self.call("revert_sandbox", two)
            self.assertEqual(await self.call("read_file", two, path="a.c"), {"content": PROGRAM})

            long = await self.sh(one, "yes ä | head -c 900000 | tee long; echo end")
            self.assertTrue(len(long) < 33000 and "bytes omitted" in long and long.endswith("end\n"))
            self.assertEqual((await self.call("read_file", one, path="long"))["next_offset"], 65535)
            self.assertEqual(await self.call("read_file", one, path="long", offset=899997), {"content": "ä\n"})
            self.assertTrue((await self.call("run_command", one, command="sleep 900", timeout=1))["timed_out"])
            await self.call("create_sandbox", error="limit")
            await self.call("create_sandbox", egress="open", error="no parameter egress")
            await self.call("delete_sandbox", "foreign", error="no such sandbox")
            await self.call("delete_sandbox", two)
        eventually(is_clean)

    async def test_progress_cancellation_and_a_crash(self):
        server = StdioServerParameters(command="covey", args=["mcp"], env=dict(os.environ))
        async with Client(server, mode="legacy") as self.client:
            box = (await self.call("create_sandbox"))["sandbox"]
            await self.call("checkpoint_sandbox", box)
            progressed = asyncio.Event()

            async def note(*_):
                progressed.set()

            def sleepers():
                return covey("exec", box, "--", "sh", "-c", "pgrep -cx sleep || true")

            arguments = {"sandbox": box, "command": "nohup sleep 900 & wait", "timeout": 900}
            call = asyncio.create_task(self.client.call_tool("run_command", arguments, progress_callback=note))
            await asyncio.wait_for(progressed.wait(), 120)
            eventually(lambda: sleepers() == "1")
            call.cancel()
            await asyncio.to_thread(eventually, lambda: sleepers() == "0")
            covey("kill", "--power-off", box)
            await self.call("run_command", box, command="true", error="revert_sandbox")
            await self.call("revert_sandbox", box)
            self.assertEqual(await self.sh(box, "echo back"), "back\n")
        eventually(is_clean)

    def test_sandboxes_expire_when_the_server_is_killed(self):
        command = ["covey", "mcp", "--ttl", "3s"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
            call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "create_sandbox"}}
            print("[" * 100_000, json.dumps(call), sep="\n", file=server.stdin, flush=True)
            self.assertEqual(json.loads(server.stdout.readline())["error"]["code"], -32700)
            self.assertIn("sandbox", json.loads(server.stdout.readline())["result"]["structuredContent"])
            server.kill()
        eventually(is_clean)
