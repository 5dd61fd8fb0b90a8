"""The console of one daemon that has a kernel and networks.

A test asks for the daemon to be stopped or started by creating the file `stop` or `start` in COVEY_TEST_REQUESTS.
"""

import os
import re
import shlex
import subprocess
import tempfile
import unittest
from pathlib import Path

import file_steps
import vm_steps
from browser import MARKUP, BrowserTest, Console, covey, covey_json, eventually, login_url
from playwright.sync_api import expect
from slow_registry import SlowRegistry

WORKLOAD_VIEWS = [
    "Overview", "VMs", "Tasks", "Pools", "Images", "Volumes", "Networks", "Snapshots", "Backups", "Events", "Quotas",
    "Services", "Stacks", "Secrets", "Trash",
]


class Standalone(BrowserTest):
    def create_stopped_vm(self, name: str, *options: str) -> None:
        covey("vm", "create", "--name", name, "--no-start", *options, "busybox")
        self.addCleanup(covey, "rm", "--force", name, check=False)

    def expect_text_only(self, console: Console, where=None, count: int = 1) -> None:
        expect(where or console.main).to_contain_text(
            re.compile(f"(?:{re.escape(MARKUP[2:])}.*){{{count}}}", re.DOTALL)
        )
        expect(console.page.locator(".injected")).to_have_count(0)

    def expect_views(self, console: Console, titles: list[str]) -> None:
        links = console.page.get_by_role("navigation", name="Main").get_by_role("link")
        self.assertCountEqual(links.all_inner_texts(), titles)
        for title in titles:
            console.go(title)
            expect(console.main.locator(".card").first).to_be_visible()
            expect(console.main.locator(".loading")).to_have_count(0)
            self.assertEqual(console.main.locator(".notice.bad").all_inner_texts(), [], title)

    def test_a_login_url_works_once(self) -> None:
        url = login_url()
        console = self.open()
        console.log_in(url)
        self.assertNotIn("#", console.page.url)
        self.assertEqual(console.page.evaluate("document.cookie"), "")
        self.expect_views(console, [*WORKLOAD_VIEWS, "Nodes", "Tokens", "Audit log"])
        console.page.reload()
        expect(console.heading).to_have_text("Audit log")

        latecomer = self.open()
        latecomer.page.goto(url)
        expect(latecomer.page.get_by_role("alert")).to_contain_text("has been used")
        latecomer.allow_errors("status of 401")

        # A request may be under way when the session ends.
        console.allow_errors("status of 401")
        console.page.get_by_role("button", name="Log out").click()
        expect(console.heading).to_have_text("Log in to Covey")
        console.load("/vms")
        expect(console.heading).to_have_text("Log in to Covey")

    def test_a_service_is_created_updated_rolled_back_and_deleted(self) -> None:
        console = self.logged_in()
        console.go("Services")
        console.press("Create service")
        self.addCleanup(covey, "service", "rm", "shop", check=False)
        command = "nc -ll -p 80 -e true"
        console.submit({"Name": "shop", "Image": "busybox", "Command": command, "Ready on TCP port": "80"})
        expect(console.row("shop")).to_contain_text("running")
        console.choose("shop", "Scale")
        console.submit({"Replicas": "0"})
        console.choose("shop", "Update")
        console.submit({"Set variables": "V=2"})
        spec = covey_json("service", "inspect", "shop")["spec"]
        self.assertEqual((spec["replicas"], spec["current"]["machine"]["environment"]), (0, {"V": "2"}))
        expect(console.row("shop").get_by_role("cell", name="2", exact=True)).to_be_visible()
        console.choose("shop", "Roll back")
        console.submit()
        self.assertEqual(covey_json("service", "inspect", "shop")["spec"]["current"]["number"], 1)
        console.choose("shop", "Delete")
        console.submit()
        expect(console.main).to_contain_text("No services yet")

    def test_a_vm_is_created_used_forked_and_deleted(self) -> None:
        console = self.logged_in()
        page = console.page
        console.go("VMs")
        expect(console.main).to_contain_text("No VMs yet")
        page.evaluate("window.wasNotReloaded = true")
        console.press("Create VM")
        self.addCleanup(covey, "rm", "--force", "web", "web-1", check=False)
        script = 'echo "$NOTE"; nc -ll -p 80 -e true & touch /typed; tail -f /typed'
        console.submit(
            {
                "Name": "web",
                "Image": "busybox",
                "Command": shlex.join(["sh", "-c", script, MARKUP]),
                "Environment": f"NOTE={MARKUP}",
                "Labels": f"note={MARKUP}",
                "Description": MARKUP,
                "Published ports": "8080:80",
            }
        )
        expect(console.state).to_have_text("running")
        self.expect_text_only(console, console.card("Details"), count=3)
        expect(console.card("Boot timeline")).to_contain_text("agent")
        expect(console.card("Usage").get_by_role("img", name="CPU")).to_be_visible()

        # The terminal may be a canvas, so the command reports through the VM's log.
        console.tab("Terminal")
        expect(console.main).to_contain_text("Connected.")
        page.keyboard.type('echo "$NOTE"; echo "sum $((6 * 7)) on $TERM, $(stty size)" >> /typed; exit 3\n')
        expect(console.main).to_contain_text("The shell exited with code 3.")
        expect(page.locator(".injected")).to_have_count(0)
        console.press("New shell")
        expect(console.main).to_contain_text("Connected.")
        console.tab("Logs")
        expect(page.get_by_role("log")).to_contain_text(re.compile(r"sum 42 on xterm-256color, \d\d \d\d\d"))
        self.expect_text_only(console, page.get_by_role("log"))
        eventually("leaving the tab has ended the shell", lambda: "/bin/sh" not in covey("exec", "ls", "web"))
        vm_steps.search_log(self, console)
        vm_steps.show_log_times(console)
        console.tab("Ports")
        expect(console.card("Published")).to_contain_text("127.0.0.1:8080")
        expect(console.card("Listening in the VM")).to_contain_text("80")
        covey("exec", "web", "--", "nc", "-w", "5", "host.vm", "4711", check=False)
        console.tab("Connections")
        expect(console.main.get_by_role("row").filter(has_text="4711")).to_contain_text("denied")
        console.tab("JSON")
        self.expect_text_only(console, count=4)
        console.tab("Events")
        node = covey_json("node", "ls")["items"][0]["metadata"]["name"]
        expect(console.main).to_contain_text(f"scheduled on node {node}")
        file_steps.manage_vm_files(self, console, "web")
        vm_steps.edit(self, console)
        vm_steps.revert(self, console)

        console.go("VMs")
        expect(console.row("web")).to_contain_text("8081:80")
        self.expect_text_only(console)
        console.choose("web", "Fork")
        console.submit()
        expect(console.row("web-1")).to_contain_text("running")
        console.row("web-1").get_by_role("link", name="web-1").click()
        expect(console.card("Fork tree").get_by_role("link", name="web", exact=True)).to_be_visible()

        console.press("Delete")
        page.keyboard.press("Enter")
        expect(console.dialog).to_have_count(0)
        self.assertEqual(len(covey_json("ps")["items"]), 2)
        # The page may ask for the VM's usage just as it is deleted.
        console.allow_errors("/v1/stats?")
        console.press("Delete")
        console.submit()
        expect(console.heading).to_have_text("VMs")
        console.choose("web", "Delete")
        console.submit()
        expect(console.main).to_contain_text("No VMs yet")
        self.assertTrue(page.evaluate("window.wasNotReloaded"))

    def test_a_tenant_restores_and_purges_its_trash(self) -> None:
        for name in ("wanted", "unwanted"):
            covey("volume", "create", name, "--size", "16M")
            covey("volume", "rm", name)
        self.addCleanup(covey, "volume", "rm", "--purge", "wanted", check=False)
        console = self.logged_in("--role", "operator", "--tenant", "default")
        console.go("Trash")
        console.choose("volume unwanted", "Purge")
        console.submit()
        console.choose("volume wanted", "Restore")
        console.submit()
        expect(console.main).not_to_contain_text("wanted")
        self.assertIn("wanted", covey("volume", "ls", "-q").split())

    def test_a_viewer_changes_nothing(self) -> None:
        self.create_stopped_vm("seen")
        console = self.logged_in("--role", "viewer", "--tenant", "default")
        self.expect_views(console, WORKLOAD_VIEWS)
        console.go("VMs")
        expect(console.row("seen")).to_contain_text("stopped")
        expect(console.main.locator(".page-header button, button.more, [type=checkbox]")).to_have_count(0)
        console.row("seen").get_by_role("link").click()
        expect(console.main).to_contain_text("it has not been started yet")
        expect(console.main.get_by_role("button")).to_have_count(0)
        tabs = ["Summary", "Ports", "Connections", "Snapshots", "Events", "JSON"]
        expect(console.main.locator(".tabs a")).to_have_text(tabs)
        console.load("/vms/seen/terminal")
        expect(console.main).to_contain_text("This tab is not available")
        console.load("/?tenant=*")
        expect(console.main).to_contain_text("1 in this tenant")
        console.load("/audit")
        expect(console.main).to_contain_text("Your role does not allow this")

    def test_a_task_shows_its_attempts(self) -> None:
        console = self.logged_in()
        console.go("Tasks")
        console.press("Submit task")
        command = shlex.join(["sh", "-c", f'{file_steps.WRITE_RESULTS}; echo "$0" >&2; exit 7', MARKUP])
        console.submit(
            {"Name": "job", "Image": "busybox", "Command": command, "Labels": f"note={MARKUP}", "Collect": "/out"}
        )
        expect(console.state).to_have_text("failed")
        expect(console.row("1").get_by_role("cell").nth(2)).to_have_text("7")
        self.expect_text_only(console, console.card("Details"), count=2)
        self.expect_text_only(console, console.page.get_by_role("log"))
        file_steps.browse_results(self, console)
        console.go("Overview")
        expect(console.card("Problems").get_by_role("link", name="job")).to_be_visible()
        covey("task", "run", "-d", "--name", "yearly", "--cron", "@yearly", "busybox", "true")
        console.go("Tasks")
        self.expect_text_only(console)
        expect(console.row("yearly").locator("time").first).to_contain_text(re.compile(r"^in \d"))
        console.select("this page")
        console.press("Delete 2")
        console.submit()
        expect(console.main).to_contain_text("No tasks yet")

    def test_backups_and_their_failures_are_listed(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "key").write_text("password")
        covey("backup", "store", "add", "local", str(directory / "store"), "--password-file", str(directory / "key"))
        self.addCleanup(covey, "backup", "store", "rm", "local")
        covey("vm", "create", "--name", "saved", "busybox")
        self.addCleanup(covey, "rm", "--force", "saved")
        backup = covey("backup", "create", "saved")
        console = self.logged_in()
        console.go("Backups")
        expect(console.row("saved")).to_contain_text(backup)
        (directory / "store").rename(directory / "gone")
        covey("backup", "create", "saved", check=False)
        console.page.reload()
        expect(console.main).to_contain_text("the last backup failed: backup store local has no repository")
        # The list fails too, since its only store has lost its repository.
        console.allow_errors("status of 404")

    def test_a_stack_is_backed_up_and_restored_and_its_secret_is_never_shown(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "key").write_text("password")
        covey("backup", "store", "add", "local", str(directory / "store"), "--password-file", str(directory / "key"))
        self.addCleanup(covey, "backup", "store", "rm", "local")
        subprocess.run([os.environ["COVEY"], "secret", "create", "pw"], input=b"the-value", check=True, timeout=60)
        self.addCleanup(covey, "secret", "rm", "pw")
        (directory / "stack.yaml").write_text("stack: app\nmachines:\n  db: { image: busybox, secrets: [PW=pw] }\n")
        covey("apply", "-f", str(directory / "stack.yaml"))
        self.addCleanup(covey, "network", "rm", "copy-default", check=False)
        self.addCleanup(covey, "rm", "--force", "db", "copy-db", check=False)
        covey("exec", "db", "--", "sh", "-c", "echo saved >/mark")
        console = self.logged_in()
        console.go("Secrets")
        expect(console.row("pw")).to_contain_text("the guest")
        self.assertNotIn("the-value", console.page.content())
        console.go("Stacks")
        expect(console.row("app")).to_contain_text("db")
        console.choose("app", "Back up")
        console.submit()
        backup = covey("backup", "ls", "--stack", "app", "-q")
        console.go("Backups")
        console.choose(backup, "Restore")
        console.dialog.locator("[type=submit]").click()
        expect(console.dialog).to_contain_text("VM db already exists")
        console.fill({"Name": "copy"})
        console.dialog.get_by_role("button", name="Review").click()
        expect(console.dialog).to_contain_text("stack copy gets the data of")
        console.dialog.get_by_role("button", name="Restore").click()
        expect(console.page.get_by_role("dialog", name="Restored")).to_be_visible()
        console.dismiss()
        self.assertEqual(covey("exec", "copy-db", "cat", "/mark"), "saved")
        console.go("Stacks")
        console.choose("copy", "Schedule backups")
        console.submit({"Every": "2h", "Keep": "3"})
        expect(console.row("copy")).to_contain_text("keep 3")
        eventually("its first backup", lambda: bool(covey("backup", "ls", "--stack", "copy", "-q")))
        console.choose("copy", "Remove schedule")
        console.submit()
        expect(console.row("copy")).to_contain_text("no schedule")

    def test_a_stack_is_forked_and_its_copy_sleeps_and_is_removed(self) -> None:
        covey("run", "-d", "--name", "web", "--label", "covey.stack=site", "busybox", "--", "sleep", "3600")
        self.addCleanup(covey, "stack", "rm", "site", "--volumes")
        covey("exec", "web", "--", "sh", "-c", "echo forked >/mark")
        console = self.logged_in()
        console.go("Stacks")
        console.choose("site", "Fork")
        console.submit({"Name of the copy": "trial", "Remove it after": "2h", "Sleep when idle for": "3s"})
        expect(console.row("trial")).to_contain_text("copy of site")
        expect(console.row("trial")).to_contain_text("1 asleep")
        self.assertEqual(covey("exec", "trial-web", "cat", "/mark"), "forked")
        console.choose("trial", "Remove")
        console.submit({"Also delete its volumes": True})
        expect(console.row("trial")).to_have_count(0)
        self.assertEqual(covey("stack", "ls", "-q"), "site")

    def test_an_administrator_acts_on_the_vms_of_all_tenants(self) -> None:
        covey("kernel", "share")
        covey("tenant", "create", "team")
        covey("vm", "create", "--tenant", "team", "--name", "db", "--no-start", "busybox")
        self.addCleanup(covey, "rm", "--tenant", "team", "--force", "db", check=False)
        self.create_stopped_vm("db")
        self.create_stopped_vm("hidden")
        console = self.logged_in()
        expect(console.main).to_contain_text("2 in this tenant")
        console.main.get_by_role("link", name="All tenants 3 VMs").click()
        expect(console.main).to_contain_text("3 in all tenants")
        expect(console.card("Recent events")).to_contain_text("team")
        self.expect_views(console, [*WORKLOAD_VIEWS, "Nodes", "Tokens", "Audit log"])

        console.go("VMs")
        console.row("db").filter(has_text="team").get_by_role("link").click()
        expect(console.page).to_have_url(re.compile(r"/vms/db\?tenant=team$"))
        console.page.locator(".tenant select").select_option(label="All tenants")
        console.row("db").filter(has_text="team").get_by_role("button").click()
        console.page.get_by_role("menuitem", name="Edit").click()
        console.fill({"Memory": "128M", "Protect it from deletion": True})
        console.dialog.get_by_role("button", name="Review").click()
        expect(console.row("memory")).to_contain_text("→ 128M")
        console.submit()

        # A selected row that the filter hides is left alone.
        console.select("this page")
        console.main.get_by_label("Filter").fill("/db")
        console.press("Delete 2")
        console.allow_errors("status of 409")
        console.submit()
        expect(console.main.locator("td:nth-child(2)")).to_have_text(["team"])
        expect(console.row("db").locator(".cell-error")).to_contain_text("protected")
        covey("vm", "protect", "--off", "--tenant", "team", "db")
        console.press("Delete 1")
        console.submit()
        console.main.get_by_label("Filter").fill("")
        expect(console.main.locator("td:first-child")).to_have_text(["hidden"])

    def test_a_pull_shows_its_progress(self) -> None:
        registry = SlowRegistry()
        self.addCleanup(registry.close)
        console = self.logged_in()
        console.go("Images")
        console.press("Pull image")
        console.submit({"Reference": registry.reference, "Name": "app", "Allow a registry without TLS": True})
        expect(console.row("app")).to_contain_text("of 32 MiB")
        registry.release.set()
        expect(console.row("app")).to_contain_text("ready")
        console.choose("app", "Delete")
        console.submit()
        expect(console.row("app")).to_have_count(0)

    def test_markup_in_urls_and_errors_stays_text(self) -> None:
        console = self.logged_in()
        console.load("/vms/" + console.page.evaluate("encodeURIComponent", MARKUP))
        self.expect_text_only(console, count=2)
        console.go("Volumes")
        console.press("Create volume")
        console.fill({"Name": MARKUP, "Size": "1G"})
        console.page.keyboard.press("Enter")
        self.expect_text_only(console, console.dialog.get_by_role("alert"))
        console.allow_errors("status of 400")

    def test_a_token_logs_in_until_it_is_revoked(self) -> None:
        admin = self.logged_in()
        admin.go("Tokens")
        admin.press("Create token")
        admin.submit({"Name": "ci"})
        secret = admin.dialog.locator(".secret").inner_text()
        admin.page.keyboard.press("Escape")

        user = self.open()
        user.page.goto(admin.page.url.replace("/tokens", "/volumes"))
        user.page.get_by_label("API token").fill(secret)
        user.page.keyboard.press("Enter")
        expect(user.heading).to_have_text("Volumes")
        admin.choose("ci", "Revoke")
        admin.submit()
        expect(user.page.get_by_role("alert")).to_contain_text("expired or was revoked")
        user.allow_errors("status of 401")

    def test_the_keyboard_keeps_its_place_through_updates(self) -> None:
        self.create_stopped_vm("second", "--label", "tier=db")
        console = self.logged_in()
        page = console.page
        page.keyboard.type("gv")
        expect(console.row("second")).to_be_visible()
        page.keyboard.type("/tier=db")
        expect(page).to_have_url(re.compile(r"/vms\?q=tier%3Ddb$"))
        menu_button = page.get_by_role("button", name="Actions for second")
        menu_button.focus()
        self.create_stopped_vm("other")
        self.create_stopped_vm("first", "--label", "tier=db")
        expect(console.main.locator("td:first-child")).to_have_text(["first", "second"])
        expect(menu_button).to_be_focused()
        for key in ("Enter", "Escape", "Enter", "End", "Enter"):
            page.keyboard.press(key)
        expect(console.dialog).to_contain_text("Delete VM second?")
        page.keyboard.press("Escape")
        expect(menu_button).to_be_focused()

    def test_an_action_whose_response_is_lost_is_repeated(self) -> None:
        self.addCleanup(covey, "volume", "rm", "once", check=False)
        console = self.logged_in()
        console.allow_errors("Failed to load resource")
        keys = []

        def lose_first_response(route) -> None:
            if route.request.method != "POST":
                return route.continue_()
            keys.append(route.request.headers["idempotency-key"])
            response = route.fetch(timeout=0)
            return route.abort() if len(keys) == 1 else route.fulfill(response=response)

        console.page.route(re.compile(r"/v1/volumes\?"), lose_first_response)
        console.go("Volumes")
        console.press("Create volume")
        console.submit({"Name": "once", "Size": "32M"})
        expect(console.row("once")).to_be_visible()
        self.assertEqual(keys, [keys[0]] * 2)

        console.page.route("**/console/lib/dom.js", lambda route: route.abort())
        console.page.reload()
        expect(console.page.locator("#app")).to_contain_text("reload this page")

    def test_the_page_recovers_from_a_daemon_restart(self) -> None:
        requests = Path(os.environ["COVEY_TEST_REQUESTS"])
        console = self.logged_in()
        console.go("VMs")
        expect(console.main).to_contain_text("No VMs yet")
        console.page.evaluate("window.wasNotReloaded = true")
        banner = console.page.locator(".banner")
        (requests / "stop").touch()
        try:
            expect(banner).to_contain_text("Reconnecting")
        finally:
            (requests / "start").touch()
        expect(banner).to_have_count(0)
        self.create_stopped_vm("after")
        expect(console.row("after")).to_be_visible()
        self.assertTrue(console.page.evaluate("window.wasNotReloaded"))
        console.allow_errors("Failed to load resource")


if __name__ == "__main__":
    unittest.main()
