"""Points the E2B SDK at the daemon in COVEY_HOST, and lets one test drive its sync and async classes."""

import asyncio
import http.client
import inspect
import json
import os
import subprocess
import threading
import time
import unittest
import urllib.parse
from pathlib import Path


def covey(*words, stdin=""):
    done = subprocess.run(["covey", *words], input=stdin, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout.strip()


def variables(*options):
    return json.loads(covey("e2b", "env", "--no-build", "-o", "json", *options))


os.environ.update(variables())
ADDRESS = urllib.parse.urlsplit(os.environ["E2B_SANDBOX_URL"]).netloc
LOOP = asyncio.new_event_loop()
threading.Thread(target=LOOP.run_forever, daemon=True).start()
# The SDK's methods that have been called, by class.
CALLED = {}


class Blocking:
    """An object or class of the SDK whose coroutines run to their end."""

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        member = getattr(self.target, name)
        if not callable(member):
            return wrap(member)
        CALLED.setdefault(self.target if inspect.isclass(self.target) else type(self.target), set()).add(name)
        return lambda *arguments, **options: wrap(member(*arguments, **options))


def wrap(value):
    if inspect.iscoroutine(value):
        value = asyncio.run_coroutine_threadsafe(value, LOOP).result(600)
    if isinstance(value, list):
        return [wrap(item) for item in value]
    return Blocking(value) if "sync" in type(value).__module__ else value


def uncalled(kind):
    """The public methods of a class that no test has called."""
    members = {name: inspect.getattr_static(kind, name) for name in dir(kind) if not name.startswith("_")}
    methods = {name for name, member in members.items() if not isinstance(member, (property, int, str))}
    return methods - CALLED.get(kind, set())


def eventually(check):
    deadline = time.monotonic() + 180
    while not (result := check()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.2)
    return result


def request(path, headers=None, method="GET", body=None):
    """The status, the body and the headers."""
    connection = http.client.HTTPConnection(ADDRESS, timeout=120)
    try:
        connection.request(method, path.removeprefix(f"http://{ADDRESS}"), body, headers or {})
        response = connection.getresponse()
        return response.status, response.read(), response.headers
    finally:
        connection.close()


def envd(sandbox):
    return {"E2b-Sandbox-Id": sandbox.sandbox_id, "X-Access-Token": sandbox._envd_access_token}


def restart_daemon():
    """Has the test's host kill the daemon and start another, and returns the new pid."""
    directory = Path(os.environ["COVEY_TEST_REQUESTS"])
    (directory / "restart").touch()
    eventually(lambda: not (directory / "restart").exists())

    def listens():
        try:
            return request("/sandboxes")
        except OSError:
            return False

    eventually(listens)
    return int((directory / "pid").read_text())


class Case(unittest.TestCase):
    maxDiff = None

    def keep(self, sandbox):
        self.addCleanup(sandbox.kill)
        return sandbox

    def refused(self, kind, text, call, *arguments, **options):
        with self.assertRaisesRegex(kind, text) as caught:
            call(*arguments, **options)
        return caught.exception
