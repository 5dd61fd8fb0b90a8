// The tab with a VM's files.

import { get, openBytes, path, post, remove, upload } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { baseName, printable } from "../lib/format.js";
import { loadOnce, rebuilding, region } from "../lib/live.js";
import { vms } from "../lib/stores.js";
import { actionButtons } from "../ui/actions.js";
import { ask } from "../ui/dialog.js";
import { download } from "../ui/download.js";
import { fileBrowser, pathOf, shownDirectory } from "../ui/files.js";
import { empty } from "../ui/widgets.js";
import { hasAgent, inPhase, vmState } from "./vm-state.js";

const needs = ["vm:use"];

function parseName(text) {
  if (text.includes("/") || [".", ".."].includes(text)) throw new Error("Write a name, not a path.");
  return text;
}

const nameField = { name: "name", label: "Name", required: true, parse: parseName };

// The API replaces a file without asking.
function refuseExisting(directory, name) {
  const exists = directory.value.items?.some((entry) => baseName(entry.path) === name);
  if (exists) throw new Error(`the directory already has ${printable(name)}`);
}

function directoryActions(route, directory) {
  async function uploadAll({ files, replaces }) {
    if (!replaces) files.forEach((file) => refuseExisting(directory, file.name));
    // The user may open another directory meanwhile.
    const uploads = files.map((file) => [file, { path: pathOf(file.name) }]);
    for (const [file, query] of uploads) await upload(`${route}/files/content`, file, query);
  }
  return [
    { label: "Refresh", needs, run: directory.reload },
    {
      label: "New directory",
      needs,
      run: () => ask({
        title: "Create a directory",
        fields: [nameField],
        submit: "Create",
        run: ({ name }) => post(`${route}/files/mkdir`, { path: pathOf(name) }).then(directory.reload),
      }),
    },
    {
      label: "Upload",
      needs,
      when: () => directory.value,
      run: () => ask({
        title: `Upload to ${printable(shownDirectory())}`,
        fields: [
          { name: "files", label: "Files", type: "file", required: true },
          { name: "replaces", label: "Replace existing files", type: "checkbox" },
        ],
        submit: "Upload",
        busyText: "Uploading. Keep this browser tab open.",
        run: (values) => uploadAll(values).finally(directory.reload),
      }),
    },
  ];
}

function entryActions(route, directory) {
  const warning = "This cannot be undone. A directory is removed with all that it contains.";
  const removeEntry = (entry) => remove(`${route}/files`, { path: entry.path });
  return [
    {
      label: "Download as tar",
      needs,
      when: (entry) => entry.type === "directory" && !entry.linkTarget,
      run: (entry) => download(`${baseName(entry.path)}.tar`, openBytes(`${route}/archive`, { path: entry.path })),
    },
    {
      label: "Rename",
      needs,
      run: (entry) => ask({
        title: `Rename ${entry.metadata.name}`,
        fields: [{ ...nameField, value: baseName(entry.path) }],
        submit: "Rename",
        async run({ name }) {
          refuseExisting(directory, name);
          await post(`${route}/files/move`, { path: entry.path, destination: pathOf(name) });
          await directory.reload();
        },
      }),
    },
    {
      label: "Remove",
      style: "danger",
      needs,
      bulk: { run: removeEntry, warning, done: directory.reload },
      run: (entry) => ask({
        title: `Remove ${entry.metadata.name}?`,
        text: warning,
        submit: "Remove",
        isDestructive: true,
        run: () => removeEntry(entry).then(directory.reload),
      }),
    },
  ];
}

function browser(signal, { metadata }) {
  const route = path`vms/${metadata.id}`;
  const query = { path: shownDirectory() };
  // Not polled, because a call to a stopped VM boots a helper guest.
  const directory = loadOnce(() => get(`${route}/files`, query, signal));
  const actions = directoryActions(route, directory);
  return fileBrowser(signal, {
    rootTitle: metadata.name,
    directory,
    read: (entry, call) => openBytes(`${route}/files/content`, { path: entry.path }, call),
    actions: entryActions(route, directory),
    controls: region(signal, [directory], () => actionButtons(actions, directory)),
  });
}

/** @type {(signal: AbortSignal, current: () => object) => HTMLElement} */
export function filesTab(signal, current) {
  const isOff = () => inPhase("stopped", "failed")(current()) && vmState(current()) !== "suspended";
  return rebuilding(signal, vms, () => [hasAgent(current()), isOff()].join(), (inner) => {
    if (!hasAgent(current()) && !isOff()) {
      return h("div.card", empty("The files are not available", "The VM must be running or stopped."));
    }
    return [isOff() && h("p.muted", "The VM is stopped, so each step can take seconds."), ...browser(inner, current())];
  });
}
