"""Templates that are built through the SDK. FIXTURES has the trees of a builder and of Python."""

import json
import os
import subprocess
import tempfile
from pathlib import Path

import e2b
from e2b import Sandbox, Template
from support import Blocking, Case, covey, eventually, request, restart_daemon, variables

BASE = """
cp -a "$FIXTURES/python/." .
cp /bin/bash /bin/busybox bin/
for name in $(busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
echo root:x:0:0::/root:/bin/sh >etc/passwd
echo 'PATH=/usr/bin:/bin; . /etc/profile.d/*.sh' >etc/profile
"""
ODD = "it's \"odd\" \\ <<END\nFROM x"


def setUpModule():
    images = covey("images", "-q").split()
    if "covey-builder" not in images:
        covey("image", "register", "covey-builder", f"{os.environ['FIXTURES']}/builder", "--init", "none")
    if "python:3" not in images:
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run(["sh", "-ec", BASE], cwd=directory, check=True)
            covey("image", "register", "python:3", directory, "--init", "none")


def build(template, name, api=Template, **options):
    lines = []
    info = api.build(template, name, memory_mb=256, on_build_logs=lambda entry: lines.append(entry.message), **options)
    return info, "\n".join(lines)


def tags(name):
    return {tag.tag: tag.build_id for tag in Template.get_tags(name)}


class Templates(Case):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.directory / "site/deep").mkdir(parents=True)
        (self.directory / "site/deep/page.txt").write_text("served")
        (self.directory / "it's $a").write_text("#!/bin/sh\necho tool\n")

    def new(self):
        return Template(file_context_path=self.directory)

    def test_a_server_is_built_cached_tagged_and_deleted(self):
        web = (
            self.new()
            .from_python_image()
            .set_envs({"PATH": "/opt/bin:$PATH", "ODD": ODD})
            .set_workdir("/srv/my app")
            .copy("site/**/*.txt", ".")
            .copy("it's $a", "/opt/bin/tool", user="root", mode=0o755)
            .run_cmd("echo made by $(whoami) | tee deep/maker own")
            .set_start_cmd("python3 -m http.server 8000", "wget -qO- http://127.0.0.1:8000/own")
        )
        self.assertEqual((Template.exists("web"), Template.exists("base")), (False, True))
        first, log = build(web, "web", tags=["default", "v1"])
        self.assertIn("made by user", log)
        second, log = build(web, "web", api=Blocking(e2b.AsyncTemplate))
        self.assertNotIn("made by user", log)
        self.assertRegex(log, "(?s)already cached.*CACHED snapshot")
        self.assertEqual(tags("web"), {"v1": first.build_id, "default": second.build_id})

        box = self.keep(Sandbox.create("web", timeout=1800))
        self.assertEqual(request("/deep/page.txt", {"Host": box.get_host(8000)})[:2], (200, b"served"))
        self.assertEqual(box.commands.run('whoami; pwd; tool; echo "$ODD"').stdout, f"user\n/srv/my app\ntool\n{ODD}\n")
        self.assertEqual(box.get_info().memory_mb, 256)

        # A build's id and the tenant's name work wherever a tag does.
        pinned = f"default/web:{second.build_id}"
        self.assertEqual((Template.exists(pinned), Template.exists("other/web")), (True, False))
        self.assertEqual(Template.assign_tags(pinned, "v1").build_id, second.build_id)
        self.assertEqual(tags("default/web"), {"v1": second.build_id, "default": second.build_id})
        with Sandbox.create(f"web:{first.build_id}") as superseded:
            self.assertEqual(superseded.files.read("/srv/my app/own"), "made by user\n")
        self.assertEqual(Template.assign_tags(f"web:{first.build_id}", "v1").build_id, first.build_id)

        broken = self.new().from_template(pinned).set_start_cmd("echo no luck; exit 3", "false")
        self.refused(e2b.BuildException, "(?s)code 3.*no luck", build, broken, "web")
        self.assertEqual(Template.assign_tags("web", "stable").build_id, second.build_id)
        Template.remove_tags("web", ["default", "v1"])
        self.refused(e2b.SandboxException, "build a template", Sandbox.create, "web")
        self.assertEqual(self.keep(Sandbox.create("web:stable")).files.read("/srv/my app/own"), "made by user\n")
        self.assertEqual((Template.delete("web"), Template.delete("web"), Template.exists("web")), (True, False, False))
        self.assertNotIn("e2b-", covey("snapshot", "ls", "-q") + covey("ps", "-aq"))
        self.assertEqual(request("/own", {"Host": box.get_host(8000)})[0], 200)

    def test_dockerfiles_failures_and_a_daemon_restart(self):
        text = "FROM python:3\nCOPY site /site\nUSER app\nRUN cat /proc/sys/kernel/random/uuid >~/id\n"
        self.addCleanup(Template.delete, "Task__1")

        def look():
            with Sandbox.create("Task__1") as box:
                return box.commands.run("whoami; cat ~/id /site/deep/page.txt").stdout.split()

        build(self.new().from_dockerfile(text), "Task__1")
        before = look()
        self.assertEqual(before[::2], ["app", "served"])
        done, _ = build(self.new().from_dockerfile(text), "Task__1", skip_cache=True)
        after = look()
        self.assertNotEqual(after, before)

        failing = self.new().from_python_image().run_cmd("echo $((6 * 7))th try; false")
        self.refused(e2b.BuildException, "42th try", build, failing, "Task__1")
        slow = Template.build_in_background(self.new().from_python_image().run_cmd("sleep 900"), "Task__1")
        eventually(lambda: "sleep 900" in "".join(Template.get_build_status(slow).logs))
        restart_daemon()
        self.assertIn("build the template again", Template.get_build_status(slow).reason.message)
        self.assertEqual(Template.get_build_status(done).status, e2b.TemplateBuildStatus.READY)
        self.assertEqual(look(), after)

    def test_steps_and_directories_are_as_in_e2b(self):
        profile = "echo 'export A=1 PATH=~/.local/bin:$PATH' >>~/.profile"
        template = (
            self.new()
            .from_python_image()
            .set_envs({"PATH": "/opt/bin:$PATH"})
            .copy("it's $a", "/usr/local/bin/global")
            .run_cmd("mkdir -p ~/.local/bin && cp /usr/local/bin/global ~/.local/bin/tool && chmod +x ~/.local/bin/*")
            .run_cmd(profile)
            .run_cmd("touch /home/user/of-root; mkdir -p /usr/local/lib/deep", user="root")
            .run_cmd('echo "$(tool) $A $USER ${PATH#*:}" | cut -d : -f 1 >seen')
        )
        build(template, "alike")
        self.addCleanup(Template.delete, "alike")
        with Sandbox.create("alike") as box:
            script = "cat seen; global; echo >>of-root && touch /usr/local/bin/x /usr/local/lib/deep/x /code/x"
            self.assertEqual(box.commands.run(script).stdout, "tool 1 user /opt/bin\ntool\n")

    def test_refusals(self):
        plain = self.new().from_python_image()
        viewer = variables("--role", "viewer")["E2B_API_KEY"]
        self.refused(e2b.BuildException, "image:create", build, plain, "x", api_key=viewer)
        self.refused(e2b.BuildException, "not valid", build, plain, "a b")
        self.refused(e2b.BuildException, "step 1", build, plain.set_user("a b"), "x")
        self.refused(e2b.BuildException, "nothing", build, self.new().from_template("nothing"), "x")
        offer = request(f"/templates/x/files/{'a' * 64}", {"X-API-Key": os.environ["E2B_API_KEY"]})[1]
        url = json.loads(offer)["url"]
        for forged in (url.replace("a" * 64, "b" * 64), url.replace("expires=", "expires=9")):
            self.assertEqual(request(forged, method="PUT", body=b"")[0], 401)
