"""Compose's daily commands on the project in the directory gallery."""

import shutil
import tarfile

from support import HERE, Case, add_images, eventually, fetch, inspect, kernels, kill_daemon, run, sh


class SharedProject(Case):
    def test_from_up_to_down(self):
        run("docker pull busybox")
        add_images("postgres", "nginx", "python")
        shutil.copytree(HERE / "gallery", self.directory, dirs_exist_ok=True)
        page = self.write("pages/a", "draft")
        compose = f"docker compose -p gallery -f {self.directory}/compose.yaml"
        uploads = []

        def upload(name):
            uploads.append(name)
            run(f"{compose} run --rm --no-deps worker python3 /app.py upload {name}")
            eventually(lambda: fetch(port, "/done").split() == uploads)

        def starts():
            return {name: inspect(name)["State"]["StartedAt"] for name in run("docker ps -q").split()}

        self.assertNotIn("refused", run(f"covey docker check {self.directory}/compose.yaml"))
        run(f"{compose} up -d --no-build")
        port = run(f"{compose} port web 80").split(":")[1]
        upload("one")
        self.assertEqual(fetch(port, "/by-name/"), "one")

        up = f"{compose} up -d --no-build --scale worker=2"
        run(up)
        before = starts()
        self.assertEqual((len(before), kernels(*before)), (6, 1))
        backup = self.directory / "backup"
        run(f"docker run --rm -v gallery_media:/media:ro -v {backup}:/out busybox tar -cf /out/media.tar media")
        with tarfile.open(backup / "media.tar") as archive:
            self.assertEqual(archive.extractfile("media/done").read(), b"one\n")

        watch = self.background(f"{compose} watch --no-up")
        eventually(lambda: page.write_text("page") and sh("gallery-sidecar-1", "sleep 2; cat /tmp/pages/a"))
        page.rename(page.with_name("b"))
        eventually(lambda: sh("gallery-sidecar-1", "ls /tmp/pages") == "b")
        self.assertEqual(fetch(port, "/pages/b"), "page")
        watch.terminate()

        kill_daemon()
        run(up)
        upload("two")
        self.assertEqual(starts(), before)

        run(f"{compose} down")
        self.assertEqual(run("docker run --rm -v gallery_media:/media busybox cat /media/done").split(), uploads)
        run(f"{compose} down -v")
        self.assertEqual(run("docker ps -aq") + run("docker volume ls -q"), "")
