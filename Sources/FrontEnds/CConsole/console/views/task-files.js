// The files that a task has collected. The daemon keeps each collected path as a tar archive.

import { get, openBytes, path } from "../lib/api.js";
import { baseName, bytes, printable } from "../lib/format.js";
import { loadOnce } from "../lib/live.js";
import { queryParameter } from "../lib/router.js";
import { can } from "../lib/session.js";
import { readTar } from "../lib/tar.js";
import { download } from "../ui/download.js";
import { fileBrowser, pathOf } from "../ui/files.js";
import { detailHeader } from "../ui/page.js";
import { table } from "../ui/table.js";
import { card, link } from "../ui/widgets.js";

/** The largest archive that is opened. It is held in memory. */
const LIMIT = 64 * 1024 ** 2;

/** The archive that was opened last, so that entering a directory does not load it again. */
let opened;

function openArchive(task, attempt, file, signal) {
  return openBytes(path`tasks/${task.metadata.id}/archive`, { attempt: attempt.number, path: file.path }, signal);
}

/** @type {(task: object, attempt?: object) => import("../lib/dom.js").Content} */
export function collectedCard(task, attempt) {
  const files = attempt?.result?.files ?? [];
  const pathCell = ({ path: archive, size, metadata }) => (can("task:use") && size <= LIMIT
    ? link(path`/tasks/${task.metadata.name}/files`, metadata.name, { attempt: attempt.number, archive })
    : metadata.name);
  return files.length > 0 && card(`Collected by attempt ${attempt.number}`, table({
    items: files.map((file) => ({ ...file, metadata: { name: printable(file.path) } })),
    columns: [
      { title: "Path", class: "wrap", cell: pathCell },
      { title: "Archive", class: "text", cell: (file) => file.error ?? bytes(file.size) },
    ],
    actions: [{
      label: "Download as tar",
      needs: ["task:use"],
      when: (file) => !file.error,
      run: (file) => download(`${baseName(file.path) || "root"}.tar`, openArchive(task, attempt, file)),
    }],
  }));
}

async function loadEntries(signal, name) {
  const task = await get(path`tasks/${name}`, {}, signal);
  const attempt = task.status.attempts.find(({ number }) => String(number) === queryParameter("attempt"));
  const file = attempt?.result?.files?.find((candidate) => candidate.path === queryParameter("archive"));
  if (!file) throw new Error("the attempt has not collected this path");
  if (file.size > LIMIT) throw new Error(`an archive of more than ${bytes(LIMIT)} can only be downloaded`);
  const key = `${attempt.machine} ${file.path}`;
  if (opened?.key !== key) {
    const response = await openArchive(task, attempt, file, signal);
    opened = { key, entries: readTar(new Uint8Array(await response.arrayBuffer())) };
  }
  return opened.entries;
}

/** @type {import("../lib/router.js").View} */
export const taskFilesView = {
  path: "/tasks/:name/files",
  title: "Tasks",
  needs: ["task:read", "task:use"],
  needsTenant: true,
  render(signal, { name }) {
    const prefix = pathOf("");
    const isShown = (entry) => entry.path !== "/" && entry.path === prefix + baseName(entry.path);
    return [
      detailHeader([path`/tasks/${name}`, name], "Collected files"),
      fileBrowser(signal, {
        rootTitle: "Archive",
        directory: loadOnce(async () => ({ items: (await loadEntries(signal, name)).filter(isShown) })),
        read: (entry) => Promise.resolve(new Response(entry.data)),
      }),
    ];
  },
};
