// The superseded and quarantined data of all nodes.

import { get } from "../lib/api.js";
import { bytes } from "../lib/format.js";
import { poll, region } from "../lib/live.js";
import { listPage } from "../ui/page.js";
import { code, problem, time } from "../ui/widgets.js";

const POLL_INTERVAL = 30_000;

function pollTrash(signal) {
  return poll(signal, async () => {
    const { items: nodes = [] } = await get("nodes", {}, signal);
    const lists = await Promise.all(nodes.map(({ metadata }) => get("system/trash", { node: metadata.name }, signal)
      .catch((error) => (error.status === 0 || signal.aborted ? Promise.reject(error) : { error }))));
    const entries = lists.flatMap(({ items = [] }) => items);
    return {
      items: entries.map((entry) => ({ ...entry, metadata: { id: `${entry.node}/${entry.id}`, name: entry.id } })),
      errors: lists.map(({ error }) => error).filter(Boolean),
    };
  }, () => POLL_INTERVAL);
}

/** @type {import("../lib/router.js").View} */
export const trashView = {
  path: "/trash",
  title: "Trash",
  needs: ["cluster:node:read", "cluster:vm:read"],
  render(signal) {
    const trash = pollTrash(signal);
    const [header, list] = listPage(signal, {
      title: "Trash",
      summary: "Data that Covey has replaced or quarantined. Get it back with covey trash restore.",
      noun: ["entry", "entries"],
      sources: [trash],
      items: ({ items }) => items,
      key: (entry) => entry.metadata.id,
      columns: () => [
        { title: "Was", cell: (entry) => entry.resource ?? entry.kind, sort: (entry) => entry.resource ?? entry.kind },
        { title: "Node", cell: (entry) => entry.node, sort: (entry) => entry.node },
        { title: "Size", cell: (entry) => bytes(entry.size ?? 0), sort: (entry) => entry.size ?? 0 },
        { title: "Expires", cell: (entry) => (entry.expiresAt ? time(entry.expiresAt) : "never"), sort: (entry) => entry.expiresAt ?? "" },
        { title: "Tenant", class: "wide", cell: (entry) => entry.tenant ?? "" },
        { title: "Reason", class: "wide", cell: (entry) => entry.reason },
        { title: "ID", class: "wide", cell: (entry) => code(entry.id) },
      ],
      order: "-Expires",
      text: (entry) => [entry.resource ?? "", entry.node, entry.id],
      empty: ["The trash is empty", "Disks that a revert, an update or a migration supersedes stay here for a day."],
    });
    return [header, region(signal, [trash], () => (trash.value?.errors ?? []).map(problem)), list];
  },
};
