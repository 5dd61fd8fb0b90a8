// Shows the beginning of a file as text.

import { h } from "../lib/dom.js";
import { bytes, printable } from "../lib/format.js";
import { tell } from "./dialog.js";
import { empty, problem } from "./widgets.js";

const LIMIT = 256 * 1024;

// The size in a listing is no bound: a file may grow, and those in /proc have the size 0.
async function readBeginning(response) {
  const reader = response.body.getReader();
  const data = new Uint8Array(LIMIT + 1);
  let length = 0;
  while (length < data.length) {
    const { value, done } = await reader.read();
    if (done) break;
    const part = value.subarray(0, data.length - length);
    data.set(part, length);
    length += part.length;
  }
  await reader.cancel();
  return data.subarray(0, length);
}

function content(data) {
  if (data.length === 0) return [empty("The file is empty")];
  if (data.includes(0)) return [empty("This is not a text file", "Download it instead.")];
  const text = h("pre.log", { tabindex: 0 }, new TextDecoder().decode(data.subarray(0, LIMIT)));
  return data.length > LIMIT ? [text, h("p.muted", `Only the first ${bytes(LIMIT)} are shown.`)] : [text];
}

/** @type {(name: string, read: (signal: AbortSignal) => Promise<Response>) => Promise<void>} */
export async function viewFile(name, read) {
  const body = h("div.stack", h("p.loading", "Loading…"));
  const dialog = tell(printable(name), body);
  const call = new AbortController();
  dialog.classList.add("large");
  dialog.addEventListener("close", () => call.abort());
  try {
    body.replaceChildren(...content(await readBeginning(await read(call.signal))));
  } catch (error) {
    body.replaceChildren(problem(error));
  }
}
