// Short reports of what an action did.

import { h } from "../lib/dom.js";
import { refresh } from "../lib/live.js";
import { notice, problem } from "./widgets.js";

const MOST_TOASTS = 4;
const LIFETIME = 5000;

function show(content) {
  const toasts = document.getElementById("toasts");
  const dismiss = h("button.quiet", { type: "button", "aria-label": "Dismiss", onclick: () => toast.remove() }, "×");
  const toast = h("div.toast", content, dismiss);
  toasts.append(toast);
  if (toasts.childElementCount > MOST_TOASTS) toasts.firstElementChild.remove();
  return toast;
}

/** @type {(message: string, ...details: string[]) => void} Reports a success for a few seconds. */
export function toast(message, ...details) {
  const element = show(notice("good", message, ...details));
  setTimeout(() => element.remove(), LIFETIME * (details.some(Boolean) ? 2 : 1));
}

/** @type {(error: Error) => void} Reports a failure until the user dismisses it. */
export function toastError(error) {
  show(problem(error));
}

/** @type {(message: string, work: Promise<any>) => Promise<any>} Shows a message until some work has finished. */
export async function whileShowing(message, work) {
  const element = show(notice("busy", message));
  try {
    return await work;
  } finally {
    element.remove();
    refresh();
  }
}
