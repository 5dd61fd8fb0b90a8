// A pane that follows the output of a VM or a task.

import { openBytes } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { follow } from "../lib/live.js";
import { queryParameter, setQueryParameter } from "../lib/router.js";
import { actionButtons } from "./actions.js";
import { download } from "./download.js";
import { LogLines } from "./log-lines.js";
import { problem } from "./widgets.js";

/** Terminal escape sequences, and control characters other than tab and newline. */
const CONTROLS = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|[\x00-\x08\x0b-\x1f]/g;

/**
 * @param {AbortSignal} signal
 * @param {string} route
 * @param {object} query
 * @param {string} name Of the downloaded file, without its extension.
 * @returns {HTMLElement}
 */
export function logPane(signal, route, query, name) {
  const status = h("div.muted", "Connecting…");
  const matches = h("span.muted", { role: "status" });
  const search = h("input.filter",
    { type: "search", placeholder: "Search", "aria-label": "Search", value: queryParameter("q"), oninput: show });
  const times = h("input", { type: "checkbox", checked: Boolean(queryParameter("times")), onchange: show });
  // Hidden until a line has a time. Those of the serial console have none.
  const timesLabel = h("label.field.check", { hidden: true }, times, "Timestamps");
  const lines = new LogLines((shown, retained) => {
    matches.textContent = search.value && `${shown.toLocaleString("en")} of ${plural(retained, "line")}`;
  });
  const save = () => download(`${name}.log`, openBytes(route, { ...query, tail: undefined }));

  function show() {
    setQueryParameter("q", search.value);
    setQueryParameter("times", times.checked ? "1" : "");
    lines.show(search.value, times.checked);
  }

  show();
  follow(signal, route, {
    query: { ...query, follow: true },
    onOpen() {
      lines.clear();
      status.replaceChildren("Following new output.");
    },
    onMessage({ stream, time, text = "" }) {
      if (time) timesLabel.hidden = false;
      lines.append({ stream, time, text: text.replace(CONTROLS, "") });
    },
    onError: (error) => status.replaceChildren(error.status === 0 ? "Reconnecting…" : problem(error)),
    onEnd: () => status.replaceChildren("End of output."),
  });
  const buttons = actionButtons([{ label: "Download", needs: [], run: save }]);
  return h("div.stack", h("div.toolbar", search, buttons, timesLabel, matches), lines.element, status);
}
