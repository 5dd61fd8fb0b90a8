// A shell in a VM.

import { ApiError, openSocket, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { empty, problem } from "./widgets.js";
import { openScreen } from "./xterm.js";

const SHELL = ["/bin/sh", "-c", "if command -v bash >/dev/null; then exec bash; else exec sh; fi"];

/** A paste is sent in frames of this many bytes, which is below the server's limit. */
const FRAME_SIZE = 8192;

const SIGHUP = 1;
const HANG_UP_TIME = 10_000;

/**
 * @param {AbortSignal} signal
 * @param {string} vm The VM's name or ID.
 * @returns {HTMLElement}
 */
export function terminalPane(signal, vm) {
  const container = h("div.terminal-screen");
  const status = h("span", { role: "status" }, "Connecting…");
  const failure = h("div.region");
  const again = h("button", { type: "button", hidden: true, onclick: connect }, "New shell");
  const hint = h("span.muted", { tabindex: -1 }, h("kbd", "Ctrl"), " ", h("kbd", "]"), " leaves the terminal");
  const pane = h("div.stack", failure, h("div.terminal-frame", container), h("div.status-line", status, again, hint));
  let screen;
  let socket;

  function send(data) {
    if (socket?.readyState === WebSocket.OPEN) socket.send(data);
  }

  function onInput(text) {
    const data = new TextEncoder().encode(text);
    for (let start = 0; start < data.length; start += FRAME_SIZE) send(data.subarray(start, start + FRAME_SIZE));
  }

  // The shell needs Tab, so the keyboard needs another way out.
  function onKey(event) {
    if (!(event.ctrlKey && event.key === "]")) return true;
    hint.focus();
    return false;
  }

  function connect() {
    const { columns, rows } = screen.fit();
    let ending = "The connection was lost.";
    again.hidden = true;
    status.textContent = "Connecting…";
    failure.replaceChildren();
    socket = openSocket(path`vms/${vm}/terminal`, {
      "program.arguments": SHELL,
      "program.environment": "TERM=xterm-256color",
      "program.terminal": true,
      "program.standardInput": true,
      "size.columns": columns,
      "size.rows": rows,
    });
    socket.onmessage = ({ data }) => {
      if (typeof data !== "string") return screen.write(new Uint8Array(data));
      const { started, exited, error } = JSON.parse(data);
      if (started) status.textContent = "Connected.";
      if (exited) ending = `The shell exited with code ${exited.code ?? 0}.`;
      if (error) failure.replaceChildren(problem(new ApiError(error)));
    };
    socket.onclose = () => {
      status.textContent = ending;
      again.hidden = false;
      if (container.contains(document.activeElement)) again.focus();
    };
    screen.focus();
  }

  function start(opened) {
    screen = opened;
    connect();
    const observer = new ResizeObserver(() => send(JSON.stringify({ resize: screen.fit() })));
    observer.observe(container);
    addEventListener("pagehide", hangUp, { signal });
    signal.addEventListener("abort", () => {
      observer.disconnect();
      hangUp();
    });
  }

  // A command outlives its connection, and nobody could return to this shell.
  function hangUp() {
    if (socket.readyState === WebSocket.CONNECTING) return socket.addEventListener("open", hangUp);
    const leaving = socket;
    send(JSON.stringify({ signal: SIGHUP }));
    // The server closes the socket when the shell has exited. Closing it first could cancel the signal.
    setTimeout(() => leaving.close(), HANG_UP_TIME);
  }

  function showFailure(error) {
    if (signal.aborted) return;
    pane.replaceChildren(h("div.card", empty("The terminal needs xterm.js",
      "Install it on the daemon's host, then reload this page.",
      h("code.command", "sudo apt install libjs-xterm node-xterm"),
      h("small.muted", error.message))));
  }

  openScreen(signal, container, { onInput, onKey }).then(start, showFailure);
  return pane;
}
