// Saves a response as a file. A plain link cannot send the session key.

import { h } from "../lib/dom.js";
import { printable } from "../lib/format.js";
import { whileShowing } from "./toast.js";

const URL_LIFETIME = 60_000;

/** @type {(name: string, response: Promise<Response>) => Promise<void>} */
export async function download(name, response) {
  const incomplete = () => Promise.reject(new Error(`the download of ${printable(name)} broke off`));
  const body = response.then((opened) => opened.blob().catch(incomplete));
  const content = await whileShowing(`Downloading ${printable(name)}…`, body);
  // The URL has the console's origin, so its type must be one that no browser renders.
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), URL_LIFETIME);
}
