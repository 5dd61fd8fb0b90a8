"""Steps of standalone.py on the page of its running VM, web."""

import json
import re
from unittest import TestCase

from browser import MARKUP, Console, covey, covey_json
from playwright.sync_api import expect


def search_log(test: TestCase, console: Console) -> None:
    log = console.page.get_by_role("log")
    console.main.get_by_label("Search").fill("ALERT(1) class=injected><b")
    expect(log).to_have_text(MARKUP)
    expect(log.locator("mark")).to_have_text("alert(1) class=injected><b")
    expect(console.main).to_contain_text("1 of 2 lines")
    name, content = console.download(lambda: console.press("Download"))
    test.assertEqual((name, content.decode().strip()), ("web.log", covey("logs", "web")))


def show_log_times(console: Console) -> None:
    """The stream is a fixed one, because a guest does not control where its output is cut into chunks."""
    first, second = "2026-01-02T03:04:05.678Z", "2026-01-02T03:04:06.789Z"
    chunks = [(first, "dropped\n" + "\n" * 9998 + "line o"), (second, "ne\nline two\n")]
    body = "".join(f"data: {json.dumps({'stream': 'stdout', 'time': time, 'text': text})}\n\n" for time, text in chunks)
    logs = re.compile(r"/v1/vms/[^/]+/logs")
    console.page.route(logs, lambda route: route.fulfill(body=f"{body}event: end\ndata: {{}}\n\n"))
    console.tab("Logs")
    console.main.get_by_label("Search").fill("e")
    console.main.get_by_label("Timestamps").check()
    expect(console.page.get_by_role("log")).to_have_text(f"{first} line one\n{second} line two")
    console.page.unroute(logs)


def edit(test: TestCase, console: Console) -> None:
    console.press("Edit")
    console.fill({"Set variables": "MODE=fast", "Published ports": "8081:80", "Description": ""})
    covey("vm", "set", "web", "--label", "other=kept")
    console.dialog.get_by_role("button", name="Review").click()
    expect(console.row("environment.MODE")).to_contain_text("next start")
    expect(console.row("ports").locator(".badge")).to_have_text("now")
    test.assertEqual(covey_json("vm", "inspect", "web")["spec"]["ports"], ["8080:80"])

    # A further change needs another review.
    console.fill({"Set variables": "", "Labels": f"note={MARKUP}\ntier=web"})
    console.dialog.get_by_role("button", name="Review").click()
    expect(console.row("labels.tier")).to_contain_text("none → web")
    console.submit()
    vm = covey_json("vm", "inspect", "web")
    test.assertEqual(vm["metadata"]["labels"], {"note": MARKUP, "other": "kept", "tier": "web"})
    test.assertEqual((vm["spec"]["ports"], vm["spec"].get("description")), (["8081:80"], None))


def revert(test: TestCase, console: Console) -> None:
    test.addCleanup(covey, "snapshot", "rm", "before", check=False)
    # The VM's shell may ignore SIGTERM.
    covey("vm", "set", "web", "--stop-timeout", "1s")
    console.tab("Snapshots")
    console.press("Snapshot")
    console.submit({"Name": "before"})
    expect(console.row("before")).to_contain_text("ready")
    covey("exec", "web", "--", "touch", "/later")
    console.choose("before", "Revert its VM")
    expect(console.dialog.locator("[type=submit]")).to_have_text("Stop and revert")
    console.submit()
    expect(console.state).to_have_text("running")
    test.assertNotIn("later", covey("exec", "web", "--", "ls", "/"))
