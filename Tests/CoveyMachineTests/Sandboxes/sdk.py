"""Every public method of the E2B SDK's sandboxes, sync and async."""

import datetime
import io
import os

import e2b
from support import CALLED, Blocking, Case, eventually, request, uncalled, wrap

METADATA = {"a b&c": "100% ä=+"}


class Sync(Case):
    api = Blocking(e2b.Sandbox)

    @classmethod
    def setUpClass(cls):
        cls.box = cls.api.create(timeout=1800, envs={"KIND": "outer"}, metadata=METADATA)
        cls.addClassCleanup(cls.box.kill)

    def sh(self, command, **options):
        return self.box.commands.run(command, **options).stdout.strip()

    def chunks(self, *parts):
        return iter(parts)

    def feed(self, service, pid, *parts):
        service.stream_input(pid, iter(parts))

    def stream(self, path):
        return b"".join(self.box.files.read(path, format="stream"))

    def terminal(self, call, *arguments):
        """A handle, and a function that waits for its whole output."""
        handle, seen = call(*arguments, timeout=600), []
        return handle, lambda: handle.wait(on_pty=seen.append) and b"".join(seen)

    def watch(self, path, **options):
        """A handle, and a function that returns all events so far."""
        handle, seen = self.box.files.watch_dir(path, **options), []
        return handle, lambda: seen.extend(handle.get_new_events()) or seen

    def test_commands(self):
        commands = self.box.commands
        self.assertEqual(self.sh("echo $USER $PWD $KIND; sudo id -u"), "user /home/user outer\n0")
        self.assertEqual(self.sh("echo $USER $PWD $KIND", user="root", cwd="..", envs={"KIND": "$x"}), "root / $x")
        failed = self.refused(e2b.CommandExitException, "130", self.sh, "echo no >&2; exit 130")
        self.assertEqual((failed.exit_code, failed.stderr), (130, "no\n"))
        self.refused(e2b.InvalidArgumentException, "/none", self.sh, "true", cwd="/none")
        self.refused(e2b.InvalidArgumentException, "nemo", self.sh, "true", user="nemo")
        self.refused(e2b.TimeoutException, "", self.sh, "sleep 900", timeout=3)
        eventually(lambda: commands.list() == [])

        first = commands.run("cat; echo $$", background=True, stdin=True, cwd="/tmp", timeout=0)
        first.disconnect()
        self.assertEqual([(p.pid, p.args[-1], p.cwd) for p in commands.list()], [(first.pid, "cat; echo $$", "/tmp")])
        again = commands.connect(first.pid)
        again.send_stdin("a")
        commands.send_stdin(first.pid, b"b")
        self.feed(commands, first.pid, b"c", b"d")
        again.close_stdin()
        self.assertEqual(again.wait().stdout, f"abcd{first.pid}\n")
        self.refused(e2b.NotFoundException, "", commands.close_stdin, first.pid)

        sleeper = commands.run("sleep 900", background=True, timeout=0)
        self.refused(e2b.InvalidArgumentException, "stdin", sleeper.send_stdin, "x")
        self.assertTrue(sleeper.kill())
        self.assertEqual(self.refused(e2b.CommandExitException, "", sleeper.wait).exit_code, -1)
        self.assertFalse(commands.kill(sleeper.pid))

    def test_terminal(self):
        pty = self.box.pty
        shell, _ = self.terminal(pty.create, e2b.PtySize(rows=10, cols=50))
        shell.disconnect()
        _, output = self.terminal(pty.connect, shell.pid)
        # bash sets the size that it has read whenever it prompts, so the change comes while a command runs.
        pty.send_stdin(shell.pid, b"touch busy; read; stty size; exit\n")
        eventually(lambda: self.box.files.exists("busy"))
        pty.resize(shell.pid, e2b.PtySize(rows=33, cols=111))
        self.feed(pty, shell.pid, b"go", b"\n")
        self.assertIn(b"33 111", output())
        self.assertFalse(pty.kill(shell.pid))

    def test_files(self):
        files, data, odd = self.box.files, os.urandom(300_000), 'd/$(x) "ä";\\.txt'
        written = files.write_files([{"path": odd, "data": "text"}, {"path": "~/d/e/empty", "data": b""}])
        self.assertEqual([one.path for one in written], [f"/home/user/{odd}", "/home/user/d/e/empty"])
        self.assertEqual((files.read(odd), files.read("d/e/empty")), ("text", ""))
        files.write("d/big", io.BytesIO(data), gzip=True, metadata={"kind": "noise"})
        self.assertEqual(self.stream("d/big"), data)
        info = files.rename("d/big", "d/f/moved")
        self.assertEqual(
            (info.size, info.owner, info.permissions, info.metadata), (300_000, "user", "-rw-r--r--", {"kind": "noise"})
        )
        self.sh("chmod 700 d/f/moved; ln -s f/moved d/link; mkfifo pipe")
        files.write("d/link", self.chunks(b"sh", b"ort"))
        info = files.get_info("d/link")
        self.assertEqual((info.size, info.mode, info.metadata), (5, 0o700, None))
        self.assertEqual((info.type, info.symlink_target), (e2b.FileType.SYMLINK, "/home/user/d/f/moved"))
        self.assertEqual([one.name for one in files.list("d", depth=2)], [odd[2:], "e", "empty", "f", "moved", "link"])
        self.assertEqual([files.make_dir("d/g/h"), files.make_dir("d/g")], [True, False])
        for call, *more in [(files.read,), (files.list,), (files.get_info,), (files.rename, "x"), (self.watch,)]:
            self.refused(e2b.FileNotFoundException, "none", call, "none", *more)
        for call, *more in [(files.read,), (files.list,), (files.make_dir,), (files.write, "x"), (self.watch,)]:
            self.refused(e2b.InvalidArgumentException, "pipe", call, "pipe", *more)
        files.remove("d")
        files.remove("d")
        self.assertFalse(files.exists("d"))

    def test_watch(self):
        self.box.files.make_dir("w/old")
        handle, events = self.watch("w", recursive=True, include_entry=True)
        self.sh("cd w; echo >old/a; chmod 600 old/a; mv old/a b; rm b; mkdir -p new/deep; : >new/deep/last")
        last = eventually(lambda: [event for event in events() if event.name == "new/deep/last"])
        self.assertEqual(last[0].entry.owner, "user")
        self.assertEqual(
            [f"{event.type.value} {event.name}" for event in events()[:7]],
            ["create old/a", "write old/a", "chmod old/a", "rename old/a", "create b", "remove b", "create new"],
        )
        handle.stop()
        eventually(lambda: self.sh("pgrep -cf 'covey-file[s]' || true") == "0")

    def test_git(self):
        git, files = self.box.git, self.box.files
        git.configure_user("test", "test@example.test")
        git.dangerously_authenticate("test", "secret", host="example.test")
        git.set_config("pull.ff", "only")
        self.assertEqual(git.get_config("pull.ff"), "only")
        git.init("origin", bare=True, initial_branch="main")
        git.clone("origin", "two")
        git.init("one", initial_branch="main")
        git.remote_add("one", "origin", "/home/user/origin")
        self.assertEqual(git.remote_get("one", "origin"), "/home/user/origin")
        files.write("one/a", "1")
        git.add("one")
        git.commit("one", "first")
        git.push("one", remote="origin", branch="main")
        git.pull("two", remote="origin", branch="main")
        self.assertEqual(files.read("two/a"), "1")
        git.create_branch("one", "side")
        files.write("one/a", "22")
        git.restore("one", ["a"])
        git.reset("one")
        self.assertTrue(git.status("one").is_clean)
        git.checkout_branch("one", "main")
        git.delete_branch("one", "side")
        self.assertEqual(git.branches("one").branches, ["main"])

    def test_information(self):
        box = self.box
        box.set_timeout(3000)
        box.connect(timeout=5)
        box.update_network({"deny_out": [e2b.ALL_TRAFFIC], "allow_out": ["example.test"]})
        info = box.get_info()
        self.assertGreater(info.end_at - info.started_at, datetime.timedelta(seconds=2999))
        self.assertEqual((info.metadata, info.memory_mb, info.network["allow_out"]), (METADATA, 512, ["example.test"]))
        sample = eventually(box.get_metrics)[-1]
        self.assertTrue(0 < sample.mem_used < sample.mem_total and 0 < sample.disk_used < sample.disk_total)
        self.assertEqual(box.get_metrics(end=info.started_at - datetime.timedelta(seconds=2)), [])
        self.assertEqual(request(box.upload_url("signed"), method="POST", body=b"<p>")[0], 200)
        self.assertEqual(request(box.download_url("signed", use_signature_expiration=600))[:2], (200, b"<p>"))
        self.assertIn(b"port is not open", request("/", {"Host": box.get_host(9)})[1])
        box.set_paused_retention(None)
        self.refused(e2b.SandboxException, "pausedRetention", box.set_paused_retention, 3600)
        self.assertIn(box.get_host(50005), box.get_mcp_url())
        self.refused(e2b.FileNotFoundException, "mcp-gateway", box.get_mcp_token)

    def test_life(self):
        box = self.box
        reader = box.commands.run('x=kept; read y; echo "$x $y"', background=True, stdin=True, timeout=0)
        reader.disconnect()

        def finish(sandbox, word):
            handle = sandbox.commands.connect(reader.pid)
            handle.send_stdin(f"{word}\n")
            self.assertEqual(handle.wait().stdout, f"kept {word}\n")

        copies = [self.keep(copy) for copy in box.fork(count=2, timeout=900)]
        finish(copies[1], "fork")
        pages = self.api.list(e2b.SandboxQuery(metadata=METADATA, started_after=box.get_info().started_at), limit=2)
        self.assertCountEqual([one.sandbox_id for one in pages.next_items()], [copy.sandbox_id for copy in copies])
        self.assertEqual([one.sandbox_id for one in pages.next_items()], [box.sandbox_id])
        waiting = copies[0].commands.connect(reader.pid)
        self.assertEqual([copies[0].kill(), copies[0].kill(), copies[0].is_running()], [True, False, False])
        self.refused(e2b.SandboxNotRunningException, "", waiting.wait)
        self.refused(e2b.SandboxNotRunningException, "", copies[0].files.exists, "x")
        self.refused(e2b.SandboxNotFoundException, "", copies[0].get_info)
        copies[1].set_timeout(0)
        eventually(lambda: len(self.api.list().next_items()) == 1)

        snapshot = box.create_snapshot().snapshot_id
        self.assertEqual([one.snapshot_id for one in box.list_snapshots().next_items()], [snapshot])
        restored = self.keep(self.api.create(snapshot, envs={"MORE": "new"}))
        finish(restored, "snapshot")
        self.assertEqual(restored.commands.run("echo $KIND $MORE").stdout, "outer new\n")
        self.assertEqual([self.api.delete_snapshot(snapshot), self.api.delete_snapshot(snapshot)], [True, False])

        self.assertEqual([box.pause(), box.beta_pause(), box.is_running()], [True, False, False])
        paused = self.api.list(e2b.SandboxQuery(state=[e2b.SandboxState.PAUSED])).next_items()
        self.assertEqual([one.sandbox_id for one in paused], [box.sandbox_id])
        finish(self.api.connect(box.sandbox_id, timeout=1800), "resume")

    def test_z_no_method_is_left_out(self):
        self.assertGreaterEqual(len(CALLED), 9)
        self.assertEqual({kind.__name__: left for kind in CALLED if (left := uncalled(kind))}, {})


class Async(Sync):
    api = Blocking(e2b.AsyncSandbox)

    async def chunks(self, *parts):
        for part in parts:
            yield part

    def feed(self, service, pid, *parts):
        async def begin():
            return service.stream_input(pid)

        handle = wrap(begin())
        for part in parts:
            handle.send(part)
        handle.close()

    def stream(self, path):
        async def collect(reader):
            return b"".join([part async for part in reader])

        return wrap(collect(self.box.files.read(path, format="stream")))

    def terminal(self, call, *arguments):
        seen = []
        handle = call(*arguments, on_data=seen.append, timeout=600)
        return handle, lambda: handle.wait() and b"".join(seen)

    def watch(self, path, **options):
        seen = []
        return self.box.files.watch_dir(path, on_event=seen.append, **options), lambda: seen
