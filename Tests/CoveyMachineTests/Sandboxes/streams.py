"""Many open commands in one client."""

from support import Blocking, Case

# isort: split
# The SDK reads its limit of connections when it is imported.
import e2b


class Streams(Case):
    def test_control_calls_pass_while_all_commands_are_open(self):
        box = self.keep(Blocking(e2b.AsyncSandbox).create(timeout=1800, memory_mb=1024))
        other = self.keep(Blocking(e2b.AsyncSandbox).create(timeout=1800))
        handles = [box.commands.run("exec sleep 1800", background=True, timeout=0) for _ in range(256)]
        self.refused(e2b.RateLimitException, "api.limits.streams", other.commands.run, "true")
        other.files.write("file", "text")
        self.assertEqual(other.files.read("file"), "text")
        other.pause()
        self.assertTrue(other.connect().is_running())
        box.set_timeout(900)
        self.assertEqual(box.get_info().state, e2b.SandboxState.RUNNING)
        self.assertIn("root", box.files.read("/etc/passwd"))
        self.assertTrue(handles[0].kill())
        self.assertTrue(box.kill())
