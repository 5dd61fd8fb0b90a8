"""Drives the web console in headless Chromium. COVEY names the program, and COVEY_HOST its daemon."""

import json
import os
import subprocess
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urljoin

from playwright.sync_api import Locator, Page, expect, sync_playwright

# In milliseconds. Guests are emulated, and other tests run at the same time.
TIMEOUT = 120_000

MARKUP = "\"'><img src=x onerror=alert(1) class=injected><b class=injected>"

# Chromium does not log every kind of violation by itself.
REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) =>
  console.error(`violation of ${event.violatedDirective} in ${event.sourceFile}:${event.lineNumber}`));
"""


def covey(*arguments: str, check: bool = True) -> str:
    result = subprocess.run([os.environ["COVEY"], *arguments], capture_output=True, text=True, timeout=180, check=False)
    if check and result.returncode != 0:
        raise AssertionError(f"covey {' '.join(arguments)}: {result.stderr}")
    return result.stdout.strip()


def covey_json(*arguments: str):
    return json.loads(covey(*arguments, "-o", "json"))


def eventually(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT / 1000
    while not holds():
        if time.monotonic() > deadline:
            raise AssertionError(f"not seen in time: {what}")
        time.sleep(0.2)


def login_url(*options: str) -> str:
    return next(word for word in covey("ui", *options).split() if "/login#" in word)


class Console:
    """A browser profile with one tab."""

    def __init__(self, page: Page):
        self.page = page
        self.errors: list[str] = []
        self.allowed: list[str] = []
        page.set_default_timeout(TIMEOUT)
        page.add_init_script(REPORT_VIOLATIONS)
        page.on("pageerror", lambda error: self.errors.append(f"{error}\n{error.stack}"))
        page.on("console", self._record)

    def _record(self, message) -> None:
        if message.type == "error":
            self.errors.append(f"{message.text} ({message.location['url']})")

    def allow_errors(self, text: str) -> None:
        """Tolerates errors that contain a text. Chromium logs every failed request."""
        self.allowed.append(text)

    def unexpected_errors(self) -> list[str]:
        return [error for error in self.errors if not any(text in error for text in self.allowed)]

    def log_in(self, url: str) -> None:
        self.page.goto(url)
        expect(self.heading).to_have_text("Overview")

    def load(self, path: str) -> None:
        self.page.goto(urljoin(self.page.url, path))

    def go(self, title: str) -> None:
        self.page.get_by_role("navigation", name="Main").get_by_role("link", name=title, exact=True).click()
        expect(self.heading).to_have_text(title)

    def tab(self, title: str) -> None:
        self.page.get_by_role("navigation", name="Sections").get_by_role("link", name=title).click()

    @property
    def main(self) -> Locator:
        return self.page.locator("main")

    @property
    def heading(self) -> Locator:
        return self.page.locator("h1")

    @property
    def state(self) -> Locator:
        """The state in the header of a resource's page."""
        return self.page.locator(".page-header .badge")

    @property
    def dialog(self) -> Locator:
        return self.page.get_by_role("dialog")

    def card(self, title: str) -> Locator:
        return self.page.get_by_role("region", name=title, exact=True)

    def row(self, name: str) -> Locator:
        return self.page.get_by_role("row").filter(
            has=self.page.locator("td:first-child").get_by_text(name, exact=True)
        )

    def press(self, label: str) -> None:
        self.main.get_by_role("button", name=label, exact=True).click()

    def choose(self, name: str, action: str) -> None:
        """Chooses an action from a resource's menu."""
        self.press(f"Actions for {name}")
        self.page.get_by_role("menuitem", name=action, exact=True).click()

    def follow(self, text: str) -> None:
        self.main.get_by_role("link", name=text, exact=True).click()

    def select(self, *names: str) -> None:
        for name in names:
            self.main.get_by_label(f"Select {name}", exact=True).check()

    def download(self, start: Callable[[], None]) -> tuple[str, bytes]:
        """The name and the content of the file that an action saves."""
        with self.page.expect_download() as saved:
            start()
        return saved.value.suggested_filename, Path(saved.value.path()).read_bytes()

    def dismiss(self) -> None:
        self.page.keyboard.press("Escape")
        expect(self.dialog).to_have_count(0)

    def fill(self, values: dict[str, str | bool]) -> None:
        expect(self.dialog).to_be_visible()
        for label, value in values.items():
            field = self.dialog.get_by_label(label, exact=True)
            if not field.is_visible():
                self.dialog.get_by_text("More options").click()
            if isinstance(value, bool):
                field.set_checked(value)
            else:
                field.fill(value)

    def submit(self, values: dict[str, str | bool] | None = None) -> None:
        """Fills the open dialog in, and fails with its error if that is refused."""
        self.fill(values or {})
        self.dialog.locator("[type=submit]").click()
        expect(self.page.locator("dialog form:not(:has(.notice))")).to_have_count(0)
        refusals = self.page.locator("dialog form .notice").all_inner_texts()
        if refusals:
            raise AssertionError(refusals)


class BrowserTest(unittest.TestCase):
    """Fails a test in which a page logs an error or violates its content security policy."""

    @classmethod
    def setUpClass(cls) -> None:
        playwright = sync_playwright().start()
        cls.addClassCleanup(playwright.stop)
        expect.set_options(timeout=TIMEOUT)
        cls.browser = playwright.chromium.launch(
            executable_path=Path(__file__).with_name("chromium.py"),
            args=["--disable-background-networking", "--no-proxy-server", "--disable-gpu"],
        )
        cls.addClassCleanup(cls.browser.close)

    def open(self, **options) -> Console:
        context = self.browser.new_context(**options)
        self.addCleanup(context.close)
        console = Console(context.new_page())
        self.addCleanup(lambda: self.assertEqual(console.unexpected_errors(), []))
        return console

    def logged_in(self, *options: str) -> Console:
        console = self.open()
        console.log_in(login_url(*options))
        return console
