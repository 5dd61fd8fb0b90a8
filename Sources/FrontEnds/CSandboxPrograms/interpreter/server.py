"""Serves Jupyter kernels to E2B's code interpreter clients, inside a sandbox.

Its argument is code for each new Python kernel. A line on standard output means that the port is open.
"""

import contextlib
import errno
import json
import os
import queue
import re
import select
import site
import socketserver
import sys
import threading
import time
import uuid
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any

# A user's files in the working directory must not replace modules.
sys.path = [entry for entry in sys.path if entry]

from jupyter_client import KernelManager, kernelspec  # type: ignore[import-not-found]

Json = dict[str, Any]
MOST_CONTEXTS = 32
# How long a cell waits for one that has been interrupted.
GRACE_SECONDS = 10
FORMATS = {
    "text/plain": "text",
    "text/html": "html",
    "text/markdown": "markdown",
    "text/latex": "latex",
    "image/svg+xml": "svg",
    "image/png": "png",
    "image/jpeg": "jpeg",
    "application/pdf": "pdf",
    "application/json": "json",
    "application/javascript": "javascript",
    "application/vnd.covey.chart+json": "chart",
    "application/vnd.covey.data+json": "data",
}


def adopt(variables: dict[str, str]) -> None:
    """Sets the environment of kernels, and prepares for what pip installs in the user's home."""
    os.environ.update(variables)
    programs = f"{site.getuserbase()}/bin"
    if programs not in os.get_exec_path():
        os.environ["PATH"] = os.pathsep.join([programs, *os.get_exec_path()])
    # Python searches it only if it exists at the start. Without a writable home, pip installs nothing there.
    with contextlib.suppress(OSError):
        os.makedirs(site.getusersitepackages(), exist_ok=True)


def event(kind: str, content: Json) -> "Json | None":
    """What the client is told of a kernel's message."""
    if kind == "stream":
        return {"type": content["name"], "text": content["text"], "timestamp": time.time_ns()}
    if kind == "execute_input":
        return {"type": "number_of_executions", "execution_count": content["execution_count"]}
    if kind == "error":
        traceback = re.sub(r"\x1b\[[0-9;]*m", "", "\n".join(content["traceback"]))
        return {"type": "error", "name": content["ename"], "value": content["evalue"], "traceback": traceback}
    if kind in ("execute_result", "display_data"):
        known = {FORMATS[key]: value for key, value in content["data"].items() if key in FORMATS}
        extra = {key: value for key, value in content["data"].items() if key not in FORMATS}
        return {"type": "result", "is_main_result": kind == "execute_result", "extra": extra, **known}
    return None


class Context:
    """A kernel, which runs one cell at a time."""

    def __init__(self, language: str, cwd: str) -> None:
        specs = kernelspec.KernelSpecManager().get_all_specs()
        names = [name for name, entry in specs.items() if language in (name, entry["spec"]["language"].lower())]
        if not names:
            raise ValueError(f"the language {language} is not supported: install a Jupyter kernel for it")
        if not os.path.isdir(cwd):
            raise ValueError(f"cwd {cwd} is not a directory")
        self.id, self.language, self.cwd = str(uuid.uuid4()), language, cwd
        self.lock = threading.Lock()
        self.manager = KernelManager(kernel_name=names[0])
        # A restart also begins with this environment.
        self.launched_with = dict(os.environ)
        self.manager.start_kernel(cwd=cwd, env=dict(self.launched_with))
        self.connect()

    def connect(self) -> None:
        self.environment = self.launched_with
        self.was_interrupted = False
        self.client = self.manager.client()
        self.client.start_channels(stdin=False, hb=False)
        self.client.wait_for_ready(timeout=300)
        if self.language == "python":
            self.client.execute(f"exec({sys.argv[1]!r}, {{}})", silent=True, reply=True, timeout=300)

    def describe(self) -> Json:
        return {"id": self.id, "language": self.language, "cwd": self.cwd}

    def restart(self) -> None:
        self.client.stop_channels()
        self.manager.restart_kernel(now=True)
        self.connect()

    def end(self, restarts: bool) -> None:
        # This ends a running cell, which holds the lock.
        if self.manager.is_alive():
            self.manager.signal_kernel(9)
        with self.lock:
            if restarts:
                self.restart()
            else:
                self.client.stop_channels()
                self.manager.shutdown_kernel(now=True)

    def execute(self, code: str, variables: Json, send: Callable[[Json], None], is_gone: Callable[[], bool]) -> None:
        with self.lock:
            if is_gone():
                return
            if not self.manager.is_alive():
                self.restart()
            elif self.was_interrupted and not self.becomes_idle():
                self.restart()
                note = "An earlier cell ignored its interrupt. The kernel was restarted, and its variables are lost.\n"
                send({"type": "stderr", "text": note, "timestamp": time.time_ns()})
            self.was_interrupted = False
            self.update_environment()
            if variables:
                self.client.execute(f"get_ipython().set_cell_variables({variables!r})", silent=True)
            try:
                self.follow(self.client.execute(code, allow_stdin=False, stop_on_error=False), send, is_gone)
            except ConnectionError:
                self.manager.interrupt_kernel()
                self.was_interrupted = True
            while self.client.shell_channel.msg_ready():
                self.client.get_shell_msg()

    def becomes_idle(self) -> bool:
        try:
            self.client.execute("", silent=True, reply=True, timeout=GRACE_SECONDS)
        except TimeoutError:
            return False
        return True

    def update_environment(self) -> None:
        """Passes on only what has changed, so that a cell's own changes last."""
        current = dict(os.environ)
        changed = dict(current.items() - self.environment.items())
        if changed and self.language == "python":
            self.client.execute(f"__import__('os').environ.update({changed!r})", silent=True)
        self.environment = current

    def follow(self, request: str, send: Callable[[Json], None], is_gone: Callable[[], bool]) -> None:
        has_begun = False
        # A kernel ignores an interrupt that comes before the cell has begun.
        while not (has_begun and is_gone()):
            try:
                message = self.client.get_iopub_msg(timeout=0.5)
            except queue.Empty:
                if self.manager.is_alive():
                    continue
                reason = "the kernel has exited, perhaps for lack of memory; the next cell starts a new one"
                return send({"type": "error", "name": "KernelDied", "value": reason, "traceback": ""})
            if message["parent_header"].get("msg_id") != request:
                continue
            if message["content"].get("execution_state") == "idle":
                return None
            if told := event(message["msg_type"], message["content"]):
                has_begun = True
                send(told)
        raise ConnectionError


class Contexts:
    """All contexts, and each language's default one."""

    def __init__(self) -> None:
        self.all: dict[str, Context] = {}
        self.defaults: dict[str, str] = {}
        self.lock = threading.RLock()

    def create(self, language: str, cwd: str) -> Context:
        with self.lock:
            if len(self.all) >= MOST_CONTEXTS:
                raise ValueError(f"a sandbox has at most {MOST_CONTEXTS} contexts: remove one")
            context = Context(language, os.path.abspath(cwd))
            self.all[context.id] = context
            return context

    def default(self, language: str) -> Context:
        with self.lock:
            if self.defaults.get(language) not in self.all:
                self.defaults[language] = self.create(language, ".").id
            return self.all[self.defaults[language]]


CONTEXTS = Contexts()


class Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def respond(self) -> None:
        try:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
            adopt(body.get("sandbox_env") or {})
            self.route(self.path.strip("/").split("/"), body)
        except KeyError as error:
            self.reply(404, f"{error} was not found")
        except (ValueError, TypeError, AttributeError) as error:
            self.reply(400, str(error))
        except RuntimeError as error:
            self.reply(500, str(error))

    do_GET = do_POST = do_DELETE = respond

    def route(self, path: list[str], body: Json) -> None:
        language = (body.get("language") or "python").lower()
        route = (self.command, path[0], *path[2:])
        if route == ("POST", "execute"):
            context = CONTEXTS.all[body["context_id"]] if body.get("context_id") else CONTEXTS.default(language)
            code, variables = str(body["code"]), body.get("env_vars") or {}
            if variables and context.language != "python":
                raise ValueError("envs is supported only for python")
            self.reply(200, None)
            context.execute(code, variables, self.send, lambda: bool(select.select([self.connection], [], [], 0)[0]))
        elif route == ("GET", "contexts"):
            CONTEXTS.default("python")
            self.reply(200, [context.describe() for context in list(CONTEXTS.all.values())])
        elif route == ("POST", "contexts"):
            self.reply(200, CONTEXTS.create(language, body.get("cwd") or ".").describe())
        elif route == ("POST", "contexts", "restart"):
            CONTEXTS.all[path[1]].end(restarts=True)
            self.reply(200, {})
        elif route == ("DELETE", "contexts"):
            CONTEXTS.all.pop(path[-1]).end(restarts=False)
            self.reply(200, {})
        else:
            raise KeyError(self.path)
        self.wfile.write(b"0\r\n\r\n")

    def reply(self, status: int, value: object) -> None:
        """A success is chunked, so that a client can tell if this server dies before its end."""
        self.send_response_only(status)
        if status == 200:
            self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if status != 200:
            self.wfile.write(json.dumps(value).encode())
        elif value is not None:
            self.send(value)

    def send(self, value: object) -> None:
        line = json.dumps(value).encode() + b"\n"
        self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


try:
    server = Server(("127.0.0.1", 49999), Handler)
except OSError as failure:
    if failure.errno != errno.EADDRINUSE:
        raise
    print("another request has started the server")
else:
    print("listening", flush=True)
    server.serve_forever(poll_interval=3600)
