// A directory of a VM or of an archive. The URL's `path` says which.

import { h } from "../lib/dom.js";
import { baseName, bytes, printable } from "../lib/format.js";
import { queryParameter } from "../lib/router.js";
import { download } from "./download.js";
import { viewFile } from "./file-viewer.js";
import { listing } from "./page.js";
import { code, empty, link, time } from "./widgets.js";

/**
 * @typedef {object} FileEntry
 * @property {string} path
 * @property {"file" | "directory" | "other"} type
 * @property {number} [size]
 * @property {number} [mode]
 * @property {string} [owner]
 * @property {string} [modifiedAt]
 * @property {string} [linkTarget]
 */

const isFile = (entry) => entry.type === "file";
const segments = () => queryParameter("path").split("/").filter(Boolean);

/** @type {() => string} The absolute path of the directory that is shown. */
export function shownDirectory() {
  return `/${segments().join("/")}`;
}

/** @type {(name: string) => string} The path of an entry of that directory. */
export function pathOf(name) {
  return `/${[...segments(), name].join("/")}`;
}

function directoryLink(path, text) {
  const query = new URLSearchParams(location.search);
  query.delete("q");
  query.set("path", path);
  return link(location.pathname, text, query);
}

function breadcrumbs(rootTitle) {
  return h("nav.path", { "aria-label": "Path" }, directoryLink("/", rootTitle), segments().map((name, index, all) =>
    [" / ", directoryLink(`/${all.slice(0, index + 1).join("/")}`, printable(name))]));
}

// The path is built here, so that an action applies to the name that the user sees.
function toRow(entry) {
  const name = baseName(entry.path);
  return { size: 0, mode: 0, ...entry, path: pathOf(name), metadata: { id: name, name: printable(name) } };
}

function fileColumns(read) {
  const opener = (row) => {
    const { name } = row.metadata;
    if (row.type === "directory") return h("strong", directoryLink(row.path, `${name}/`));
    const onclick = () => viewFile(name, (signal) => read(row, signal));
    return isFile(row) ? h("button.link", { type: "button", onclick }, name) : h("span", name);
  };
  return [
    {
      title: "Name",
      class: "text",
      cell: (row) => [opener(row), row.linkTarget && h("span.muted", ` → ${printable(row.linkTarget)}`)],
      sort: (row) => `${row.type === "directory" ? "a" : "b"}${row.metadata.name}`,
    },
    { title: "Size", cell: (row) => isFile(row) && bytes(row.size), sort: (row) => (isFile(row) ? row.size : -1) },
    { title: "Mode", class: "wide", cell: (row) => code(row.mode.toString(8).padStart(4, "0")) },
    { title: "Owner", class: "wide cut", cell: (row) => row.owner },
    { title: "Modified", class: "wide", cell: (row) => time(row.modifiedAt), sort: (row) => row.modifiedAt ?? "" },
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {object} options
 * @param {string} options.rootTitle
 * @param {import("../lib/live.js").Source} options.directory Has `{items?: FileEntry[], truncated?: boolean}`.
 * @param {(entry: FileEntry, signal?: AbortSignal) => Promise<Response>} options.read
 * @param {import("./actions.js").Action[]} [options.actions] Those of an entry, beside the download of a file.
 * @param {HTMLElement} [options.controls]
 * @returns {HTMLElement[]}
 */
export function fileBrowser(signal, { rootTitle, directory, read, actions = [], controls }) {
  const save = { label: "Download", needs: [], when: isFile, run: (row) => download(baseName(row.path), read(row)) };
  return [
    h("div.page-header", breadcrumbs(rootTitle), controls),
    ...listing(signal, {
      noun: ["entry", "entries"],
      sources: [directory],
      items: ({ items = [] }) => items.map(toRow),
      columns: () => fileColumns(read),
      actions: [save, ...actions],
      note: () => directory.value.truncated && "The directory has more entries than can be listed.",
      empty: () => empty("The directory is empty"),
    }),
  ];
}
