// The list of secrets. No route returns a value.

import { deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { chips, time } from "../ui/widgets.js";

/** @type {import("../lib/router.js").View} */
export const secretsView = {
  path: "/secrets",
  title: "Secrets",
  needs: ["secret:read"],
  render: (signal) => listPage(signal, {
    title: "Secrets",
    summary: "Passwords and keys for VMs. Their values are never shown.",
    noun: ["secret"],
    isPerTenant: true,
    sources: [pollList(signal, "secrets")],
    columns: () => [
      columns.name,
      { title: "For", class: "text", cell: ({ spec }) => (spec.hosts?.length ? chips(spec.hosts) : "the guest") },
      { title: "Version", class: "wide", cell: ({ metadata }) => metadata.generation },
      { title: "Updated", cell: ({ status }) => time(status.updatedAt), sort: ({ status }) => status.updatedAt },
    ],
    text: ({ spec }) => spec.hosts ?? [],
    actions: [deleteAction("secret", "Running VMs lose it at once, and a VM or service that needs it cannot start.")],
    empty: ["No secrets yet", "A secret gives a VM a password or a key.", "covey secret create db-password"],
  }),
};
