"""File watchers on bind mounts, and the host's own tools beside them."""

import os
import time

from support import Case, add_images, eventually, fetch, kernels, run, sh

APP = """
import pkgutil, importlib, os
names = sorted(module.name for module in pkgutil.iter_modules(["/src"]) if module.ispkg)
TEXT = " ".join(importlib.import_module(f"{name}.words").TEXT for name in names)
if os.environ["SERVER"] == "flask":
    import flask
    app = flask.Flask("app")
    app.get("/")(lambda: TEXT)
else:
    async def app(scope, receive, send):
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": TEXT.encode()})
"""
SERVERS = {
    "flask": (18087, "flask --app app run --reload --host 0.0.0.0 --port 80"),
    "uvicorn": (18088, "uvicorn app:app --reload --lifespan off --host 0.0.0.0 --port 80"),
}
WATCHER = """
import ctypes, os, struct, sys
libc = ctypes.CDLL(None)
events = libc.inotify_init()
names = {libc.inotify_add_watch(events, path.encode(), 0xFCE): path for path in sys.argv[1:]}
print("ready", flush=True)
while data := os.read(events, 65536):
    while data:
        watch, mask, _, size = struct.unpack_from("iIII", data)
        print(f"{mask:x}", (names[watch] + "/" + data[16:16 + size].rstrip(b"\\0").decode()).rstrip("/"), flush=True)
        data = data[16 + size:]
"""


def setUpModule():
    run("docker pull busybox")
    add_images("python-web")


class Watching(Case):
    def watch(self, options, *paths):
        """Starts a watcher. Returns a function that checks the events since its last call."""
        run(f"docker run -d --name watcher {options} python-web python3 -c", WATCHER, *paths)
        seen = []

        def expect(*events):
            seen.extend(events)
            try:
                eventually(lambda: len(run("docker logs watcher").splitlines()) >= len(seen))
            finally:
                self.assertEqual(run("docker logs watcher").splitlines(), seen)

        expect("ready")
        return expect

    def test_each_change_raises_its_event_whoever_makes_it(self):
        file = self.write("d/file", "old")
        self.write("d/gone", "")
        expect = self.watch(f"-v {self.directory}/d:/d:ro", "/d", "/d/file", "/tmp")
        (self.directory / "d/package").mkdir()
        expect("40000100 /d/package")
        (self.directory / "d/gone").unlink()
        expect("200 /d/gone")
        os.utime(file, (1, 1))
        expect("2 /d/file", "8 /d/file", "2 /d/file", "8 /d/file")
        self.assertEqual(file.stat().st_mtime, 1)
        file.unlink()
        expect("4 /d/file", "400 /d/file", "8000 /d/file", "200 /d/file")
        sh("watcher", ": >/tmp/own")
        expect("100 /tmp/own", "8 /tmp/own")
        run(f"covey run --rm --share {self.directory}/d:/d busybox:latest rmdir /d/package")
        expect("40000200 /d/package")

    def test_a_subpath_of_a_bind_volume_has_events(self):
        self.write("part/file", "")
        run(f"docker volume create -o type=none -o o=bind -o device={self.directory} bound")
        expect = self.watch("--mount source=bound,target=/d,volume-subpath=part", "/d")
        (self.directory / "beside").mkdir()
        (self.directory / "part/package").mkdir()
        expect("40000100 /d/package")

    def test_the_guests_own_changes_keep_their_events(self):
        self.write("a", "")
        self.write("b", "")
        expect = self.watch(f"-v {self.directory}:/d", "/d")
        run(f"docker run -d --name other -v {self.directory}:/e busybox sleep 900")
        self.assertEqual(kernels("watcher", "other"), 1)
        sh("watcher", "echo text >/d/new")
        expect("100 /d/new", "2 /d/new", "8 /d/new")
        sh("other", "mv /e/new /e/a; chmod 600 /e/a; rm /e/b")
        expect("40 /d/new", "80 /d/a", "4 /d/a", "200 /d/b")

    def test_flask_and_uvicorn_reload_after_a_branch_switch_and_the_hosts_tools_are_undisturbed(self):
        def serve(text):
            for port, _ in SERVERS.values():
                eventually(lambda port=port: fetch(port) == text)

        def package(name):
            self.write(f"src/{name}/__init__.py", "")
            return self.write(f"src/{name}/words.py", f"TEXT = '{name}'")

        source = self.write("src/app.py", APP).parent
        git = f"git -C {source} -c user.name=test -c user.email=test@example.test"
        package("old")
        run("sh -ec", f"{git} init -b main; {git} add .; {git} commit -m old; {git} switch -c new; {git} rm -r old")
        words = package("new")
        run("sh -ec", f"{git} add .; {git} commit -m new; {git} switch main")
        for name, (port, command) in SERVERS.items():
            options = f"-p {port}:80 -v {source}:/src -w /src -e SERVER={name} -e PYTHONDONTWRITEBYTECODE=1"
            run(f"docker run -d --name {name} {options} python-web python3 -m {command}")
        serve("old")
        self.assertIn("watchdog", run("sh -c 'docker logs flask 2>&1'"))
        self.assertIn("WatchFiles", run("sh -c 'docker logs uvicorn 2>&1'"))
        run(f"{git} switch new")
        serve("new")
        words.write_text("TEXT = 'edited'")
        serve("edited")

        self.write("src/out/Makefile", "%.o: %.bin\n\tcp $< $@\n")
        script = f"""
            cd {self.directory}; mkdir big
            for n in $(seq 12); do head -c 25M /dev/urandom >big/$n.bin; done
            tar -C big -cf big.tar --mtime=@1000000000 .; cd src/out
            tar -xf ../../big.tar
            for n in 1 2 3 4 5 6; do cp 1.bin fresh; tar -cf ../../out.tar fresh; done
            make 1.o
        """
        run("sh -ec", script)
        before = {path: path.stat().st_ctime_ns for path in (source / "out").iterdir()}
        words.write_text("TEXT = 'last'")
        serve("last")
        time.sleep(1)
        self.assertEqual({path: path.stat().st_ctime_ns for path in before}, before)
        self.assertEqual({path.stat().st_mtime for path in (source / "out").glob("*.bin")}, {1_000_000_000})
        run(f"make -qC {source}/out 1.o")
