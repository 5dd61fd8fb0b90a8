// A pane that follows the output of a VM or a task.

import { h } from "../lib/dom.js";
import { follow } from "../lib/live.js";
import { problem } from "./widgets.js";

/** The most characters that the pane retains. */
const LIMIT = 400_000;

/** Terminal escape sequences, and control characters other than tab and newline. */
const CONTROLS = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|[\x00-\x08\x0b-\x1f]/g;

/**
 * @param {AbortSignal} signal
 * @param {string} route
 * @param {object} query
 * @returns {HTMLElement}
 */
export function logPane(signal, route, query) {
  const output = h("pre.log", { tabindex: 0, role: "log", "aria-label": "Output", "aria-live": "off" });
  const status = h("div.muted", "Connecting…");
  let queue = [];
  let queued = 0;
  let shown = 0;
  let isScheduled = false;

  // Once per frame, because a guest can write faster than the browser can lay text out.
  function flush() {
    const isAtEnd = output.scrollHeight - output.scrollTop - output.clientHeight < 40;
    output.append(...queue.map(({ stream, text }) => h("span", { class: stream === "stderr" && "stderr" }, text)));
    shown += queued;
    [queue, queued, isScheduled] = [[], 0, false];
    while (shown > LIMIT && output.childElementCount > 1) {
      shown -= output.firstChild.textContent.length;
      output.firstChild.remove();
    }
    if (isAtEnd) output.scrollTop = output.scrollHeight;
  }

  follow(signal, route, {
    query: { ...query, follow: true },
    onOpen() {
      [queue, queued, shown] = [[], 0, 0];
      output.replaceChildren();
      status.replaceChildren("Following new output.");
    },
    onMessage({ stream, text = "" }) {
      const plain = text.replace(CONTROLS, "");
      if (!plain) return;
      const last = queue.at(-1);
      if (last?.stream === stream && last.text.length < LIMIT / 20) last.text += plain;
      else queue.push({ stream, text: plain });
      queued += plain.length;
      while (queued > LIMIT && queue.length > 1) queued -= queue.shift().text.length;
      if (!isScheduled) requestAnimationFrame(flush);
      isScheduled = true;
    },
    onError: (error) => status.replaceChildren(error.status === 0 ? "Reconnecting…" : problem(error)),
    onEnd: () => status.replaceChildren("End of output."),
  });
  return h("div.stack", output, status);
}
