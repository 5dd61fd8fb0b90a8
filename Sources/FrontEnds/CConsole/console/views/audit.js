// The audit log.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { pollNames } from "../lib/names.js";
import { can } from "../lib/session.js";
import { vms } from "../lib/stores.js";
import { tell } from "../ui/dialog.js";
import { listPage } from "../ui/page.js";
import { whileShowing } from "../ui/toast.js";
import { badge, notice } from "../ui/widgets.js";

const LIMIT = 1000;

const verify = {
  label: "Verify",
  needs: ["cluster:audit:read"],
  async run() {
    const { items = [] } = await whileShowing("Verifying the audit log…", get("audit/verify"));
    tell("Audit log verification", items.map(({ node, entries, problems }) => (problems.length > 0
      ? notice("bad", `${node}: ${plural(problems.length, "problem")}`, ...problems)
      : notice("good", `${node}: intact`, `${plural(entries, "entry", "entries")} checked.`))));
  },
};

function outcome({ result }) {
  if (["denied", "unauthenticated"].includes(result)) return "denied";
  return ["ok", "started", "cancelled"].includes(result) ? result : "failed";
}

function subject(entry) {
  return entry.creator ? `${entry.subject} (${entry.creator})` : entry.subject;
}

function note({ items, unreachable = {} }) {
  const missing = Object.entries(unreachable).map(([node, why]) => `The entries of ${node} are missing: ${why}.`);
  const cut = items.length >= LIMIT ? ["Only the newest entries are loaded. covey audit ls prints more."] : [];
  return [...missing, ...cut].join(" ");
}

const auditColumns = (resource) => [
  {
    title: "Time",
    cell: (entry) => h("time", { datetime: entry.time }, new Date(entry.time).toLocaleString([], {
      month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23",
    })),
    sort: (entry) => Date.parse(entry.time),
  },
  { title: "Subject", class: "cut", cell: subject, sort: (entry) => entry.subject },
  {
    title: "Result",
    cell: (entry) => badge(entry.result, { ok: "good", denied: "bad", failed: "warn" }[outcome(entry)] ?? "plain"),
  },
  { title: "Call", class: "below", cell: (entry) => entry.method, sort: (entry) => entry.method },
  { title: "Resource", class: "wide cut", cell: (entry) => h("span", { title: entry.resource }, resource(entry)) },
  { title: "Tenant", class: "wide", cell: (entry) => entry.tenant },
  { title: "Source", class: "wide", cell: (entry) => entry.source },
];

/** @type {import("../lib/router.js").View} */
export const auditView = {
  path: "/audit",
  title: "Audit log",
  needs: ["audit:read"],
  render(signal) {
    const query = can("cluster:audit:read") ? { limit: LIMIT, tenant: undefined } : { limit: LIMIT };
    const log = poll(signal, async () => ({ items: [], ...(await get("audit", query, signal)) }), () => 10_000);
    // Clients name resources by ID, which tells a reader little.
    const names = pollNames(signal, ["task", "pool", "service", "image", "volume", "network", "snapshot"]);
    const resource = (entry) => names.insert(entry.resource);
    return listPage(signal, {
      title: "Audit log",
      summary: "Changes, sessions and denied calls.",
      noun: ["entry", "entries"],
      sources: [log, names, vms],
      items: (value) => value.items,
      key: (entry) => `${entry.node}/${entry.sequence}`,
      columns: () => auditColumns(resource),
      order: "-Time",
      text: (entry) => [subject(entry), entry.method, resource(entry), entry.tenant, entry.source, entry.result],
      facet: { name: "result", all: "All results", options: ["ok", "failed", "denied"], of: outcome },
      create: [verify],
      note: () => note(log.value),
      empty: ["No entries", "Every change and every denied call is recorded here."],
    });
  },
};
