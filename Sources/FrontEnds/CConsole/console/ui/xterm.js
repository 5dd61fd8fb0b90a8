// Loads the host's xterm.js, and hides the differences between versions 3 (Debian 12) and 5 (Debian 13).

import { h } from "../lib/dom.js";

const FONT = { fontFamily: 'ui-monospace, "DejaVu Sans Mono", Menlo, Consolas, monospace', fontSize: 13 };
const THEME = { background: "#0d1317", foreground: "#d9e1e6", cursor: "#5eead4" };

let loading;

/**
 * Version 5 writes style elements and style attributes, which the content security policy forbids. This sends both
 * through the CSS object model, which only scripts can reach, so that the policy can stay strict.
 */
function redirectInlineStyles() {
  const createElement = document.createElement.bind(document);
  document.createElement = (tag, options) => {
    if (tag !== "style") return createElement(tag, options);
    const [standIn, sheet] = [createElement("template"), new CSSStyleSheet()];
    standIn.className = "xterm-style";
    standIn.sheet = sheet;
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
    return Object.defineProperty(standIn, "textContent", { set: (text) => sheet.replaceSync(text) });
  };
  HTMLSpanElement.prototype.setAttribute = function setAttribute(name, value) {
    if (name === "style") this.style.cssText = value;
    else Element.prototype.setAttribute.call(this, name, value);
  };
}

async function load() {
  const sheet = h("link", { rel: "stylesheet", href: "/console/xterm/xterm.css" });
  const styled = new Promise((resolve) => (sheet.onload = sheet.onerror = resolve));
  document.head.append(sheet);
  // Trusted Types forbid setting a script's source, but not an import. The script defines a global.
  await Promise.all([import("/console/xterm/xterm.js"), styled]);
  if ("onData" in globalThis.Terminal.prototype) redirectInlineStyles();
  return globalThis.Terminal;
}

/**
 * @typedef {object} Screen
 * @property {() => {columns: number, rows: number}} fit Resizes it to its container.
 * @property {(data: Uint8Array) => void} write
 * @property {() => void} focus
 */

/**
 * Opens a terminal emulator in an element.
 * @param {AbortSignal} signal
 * @param {HTMLElement} container
 * @param {{onInput: (text: string) => void, onKey: (event: KeyboardEvent) => boolean}} handlers
 *   `onKey` returns false for a key that the terminal is to ignore.
 * @returns {Promise<Screen>} Rejects if xterm.js is not installed.
 */
export async function openScreen(signal, container, { onInput, onKey }) {
  const Terminal = await (loading ??= load());
  signal.throwIfAborted();
  const terminal = new Terminal({ ...FONT, theme: THEME, scrollback: 5000 });
  const isModern = Boolean(terminal.onData);
  terminal.open(container);
  terminal.attachCustomKeyEventHandler(onKey);
  if (isModern) terminal.onData(onInput);
  else terminal.on("data", onInput);
  signal.addEventListener("abort", () => {
    const sheets = [...container.querySelectorAll(".xterm-style")].map((standIn) => standIn.sheet);
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
    // Work that xterm.js has scheduled fails if the terminal is gone.
    setTimeout(() => terminal.dispose(), 1000);
  });

  const decoder = new TextDecoder();
  return {
    fit() {
      const screen = container.querySelector(".xterm-screen");
      const scrollbar = 16;
      const columns = Math.floor((container.clientWidth - scrollbar) / (screen.offsetWidth / terminal.cols));
      const rows = Math.floor(container.clientHeight / (screen.offsetHeight / terminal.rows));
      if (Number.isFinite(columns + rows) && columns > 1 && rows > 1) terminal.resize(columns, rows);
      return { columns: terminal.cols, rows: terminal.rows };
    },
    write: (data) => terminal.write(decoder.decode(data, { stream: true })),
    focus: () => terminal.focus(),
  };
}
