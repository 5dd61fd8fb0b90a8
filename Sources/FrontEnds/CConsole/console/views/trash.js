// The removed, replaced and quarantined data of all nodes.

import { get, path, post, remove } from "../lib/api.js";
import { bytes } from "../lib/format.js";
import { poll, region } from "../lib/live.js";
import { showsAllTenants } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { listPage } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { code, problem, time } from "../ui/widgets.js";

const POLL_INTERVAL = 30_000;

const title = (entry) => entry.resource ?? entry.kind;
const scope = () => (showsAllTenants() ? { tenant: undefined } : {});
const place = (entry) => ({ ...scope(), node: entry.node });

function pollTrash(signal) {
  return poll(signal, async () => {
    const { items = [], errors = [] } = await get("trash", scope(), signal);
    return {
      items: items.map((entry) => ({ ...entry, metadata: { id: `${entry.node}/${entry.id}`, name: title(entry) } })),
      errors,
    };
  }, () => POLL_INTERVAL);
}

/** The actions for the entries of one kind, which has its own permissions. */
function actionsFor(kind) {
  const when = (entry) => entry.resource?.startsWith(`${kind} `);
  const replace = { name: "replace", label: "Replace the volume of that name, which goes to the trash", type: "checkbox" };
  return [
    {
      label: "Restore",
      needs: [`${kind}:create`, `${kind}:use`],
      when,
      run: (entry) => ask({
        title: `Restore ${title(entry)}`,
        fields: [
          { name: "newName", label: "Name", placeholder: title(entry).slice(kind.length + 1) },
          ...(kind === "volume" ? [replace] : []),
        ],
        submit: "Restore",
        async run(values) {
          const { resource, notes = [] } = await post(path`trash/${entry.id}/restore`, values, place(entry));
          toast(`Restored ${kind} ${resource.name}`, ...notes);
        },
      }),
    },
    {
      label: "Purge",
      style: "danger",
      needs: [`${kind}:delete`],
      when,
      run: (entry) => ask({
        title: `Purge ${title(entry)}?`,
        text: "Its data is deleted for good.",
        submit: "Purge",
        isDestructive: true,
        run: () => remove(path`trash/${entry.id}`, place(entry)),
      }),
    },
  ];
}

/** @type {import("../lib/router.js").View} */
export const trashView = {
  path: "/trash",
  title: "Trash",
  needs: ["vm:read"],
  render(signal) {
    const trash = pollTrash(signal);
    const [header, list] = listPage(signal, {
      title: "Trash",
      summary: "Data that was removed, replaced or quarantined.",
      noun: ["entry", "entries"],
      sources: [trash],
      items: ({ items }) => items,
      key: (entry) => entry.metadata.id,
      columns: () => [
        { title: "Was", cell: title, sort: title },
        { title: "Node", cell: (entry) => entry.node, sort: (entry) => entry.node },
        { title: "Size", cell: (entry) => bytes(entry.size ?? 0), sort: (entry) => entry.size ?? 0 },
        { title: "Expires", cell: (entry) => (entry.expiresAt ? time(entry.expiresAt) : "never"), sort: (entry) => entry.expiresAt ?? "" },
        { title: "Tenant", class: "wide", cell: (entry) => entry.tenant ?? "" },
        { title: "Reason", class: "wide", cell: (entry) => entry.reason },
        { title: "ID", class: "wide", cell: (entry) => code(entry.id) },
      ],
      actions: ["vm", "volume", "snapshot"].flatMap(actionsFor),
      order: "-Expires",
      text: (entry) => [entry.resource ?? "", entry.node, entry.id],
      empty: ["The trash is empty", "Removed volumes and snapshots, and disks that Covey has replaced, stay here for a day."],
    });
    return [header, region(signal, [trash], () => (trash.value?.errors ?? []).map(problem)), list];
  },
};
