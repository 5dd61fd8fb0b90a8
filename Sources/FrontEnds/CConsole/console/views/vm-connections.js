// The tab with a VM's log of connections.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { poll } from "../lib/live.js";
import { listing } from "../ui/page.js";
import { code, empty, time } from "../ui/widgets.js";

const verdict = ({ attempt }) => (attempt.verdict === "allowed" ? attempt.verdict : h("strong", attempt.verdict));

/** @type {(signal: AbortSignal, current: () => object) => import("../lib/dom.js").Content} */
export function connectionsTab(signal, current) {
  return listing(signal, {
    sources: [poll(signal, () => get(path`vms/${current().metadata.id}/connections`, {}, signal))],
    items: ({ items = [] }) => items,
    noun: ["entry", "entries"],
    key: ({ attempt }) => JSON.stringify(attempt),
    text: ({ attempt }) => [attempt.name, attempt.address, attempt.kind, attempt.detail],
    facet: {
      name: "verdict",
      all: "All verdicts",
      options: ["allowed", "denied", "failed"],
      of: ({ attempt }) => attempt.verdict,
    },
    order: "-Last",
    columns: () => [
      { title: "Name", class: "text", cell: ({ attempt }) => attempt.name, sort: ({ attempt }) => attempt.name ?? "" },
      { title: "Verdict", cell: verdict },
      { title: "Kind", class: "wide", cell: ({ attempt }) => attempt.kind },
      { title: "Address", cell: ({ attempt }) => code(attempt.address) },
      { title: "Port", cell: ({ attempt }) => attempt.port },
      { title: "Detail", class: "wide text", cell: ({ attempt }) => attempt.detail },
      { title: "Count", class: "wide", cell: (item) => item.count, sort: (item) => Number(item.count) },
      { title: "Last", class: "wide", cell: (item) => time(item.time), sort: (item) => Date.parse(item.time) },
    ],
    empty: () => empty("No entries yet", "Denied traffic is listed, and all that a name rule or a secret applies to."),
  });
}
