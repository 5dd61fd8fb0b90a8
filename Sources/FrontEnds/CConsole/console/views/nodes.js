// The list of nodes, and a node's page.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, capitalize, plural } from "../lib/format.js";
import { rebuilding, region } from "../lib/live.js";
import { can, session, showsAllTenants } from "../lib/session.js";
import { allVMs, pollNodes, vms } from "../lib/stores.js";
import { actionButtons } from "../ui/actions.js";
import { pollSamples, usageCharts } from "../ui/chart.js";
import { columns, detailHeader, listPage, listing } from "../ui/page.js";
import { badge, card, chips, code, empty, facts, link, loaded, meter, resourceLink, time } from "../ui/widgets.js";
import { drainCard, drains, nodeActions } from "./node-actions.js";
import { vmActions } from "./vm-actions.js";
import { vmColumns } from "./vms.js";

/** @type {(node: object) => boolean} Whether it sends heartbeats. */
export function isReady(node) {
  return node.status.conditions.some(({ type, state }) => type === "Ready" && state === "true");
}

function stateBadges(node) {
  return h("span.chips", badge(isReady(node) ? "ready" : "silent"), node.spec.cordoned && badge("cordoned"));
}

function reservation(label, nodes, resource, format) {
  const sum = (amount) => nodes.reduce((total, node) => total + (amount(node) ?? 0), 0);
  const ratio = ({ spec }) => spec.overcommit?.[resource === "cpus" ? "cpu" : resource] ?? 1;
  const capacity = sum((node) => Math.floor((node.status[resource] ?? 0) * ratio(node)));
  return meter(label, sum((node) => node.status.reserved?.[resource]), capacity, format);
}

/** @type {(nodes: object[]) => HTMLElement} What VMs have reserved of the nodes' capacity. */
export function capacityMeters(nodes) {
  return h("div.stack",
    reservation("vCPUs", nodes, "cpus"),
    reservation("Memory", nodes, "memory", bytes),
    reservation("Disk", nodes, "disk", bytes),
    nodes.some((node) => node.spec.overcommit) && h("small.muted", "The capacity includes overcommit."));
}

function address({ ip, port } = {}) {
  return ip && (ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`);
}

function role({ status }) {
  if (!status.address) return "standalone";
  return status.voter ? "voter" : "worker";
}

/** @type {import("../ui/table.js").Column[]} */
export const nodeColumns = [
  { ...columns.name, cell: (node) => h("strong", resourceLink("node", node.metadata.name)) },
  { title: "State", cell: stateBadges },
  { title: "Role", class: "wide", cell: role, sort: role },
  { title: "VMs", cell: (node) => node.status.machines ?? 0, sort: (node) => node.status.machines ?? 0 },
  { title: "Reserved vCPUs", class: "wide", cell: (node) => reservation("", [node], "cpus") },
  { title: "Reserved memory", class: "wide", cell: (node) => reservation("", [node], "memory", bytes) },
  { title: "Version", class: "wide", cell: (node) => node.status.version },
];

/** @type {import("../lib/router.js").View} */
export const nodesView = {
  path: "/nodes",
  title: "Nodes",
  needs: ["cluster:node:read"],
  render: (signal) => listPage(signal, {
    title: "Nodes",
    summary: "The hosts that run VMs.",
    noun: ["node"],
    sources: [pollNodes(signal), drains],
    columns: () => nodeColumns,
    actions: nodeActions,
    empty: ["No nodes", "A node appears here when its daemon has started."],
  }),
};

function details(node) {
  const { metadata, spec, status } = node;
  const drivers = status.drivers.filter((driver) => driver.available);
  const ratios = Object.entries(spec.overcommit ?? {}).map(([resource, ratio]) => `${resource} ×${ratio}`);
  return card("Details", facts({
    Role: role(node),
    Address: code(address(status.address)),
    Hardware: `${plural(status.cpus, "CPU")}, ${bytes(status.memory)} memory, ${status.architecture}`,
    Kernel: status.kernelRelease,
    Version: status.version,
    Drivers: drivers.map((one) => h("div", `${one.driver} ${one.version ?? ""} (${one.accelerators.join(", ")})`)),
    Overcommit: ratios.join(", ") || "no limits",
    Labels: chips(metadata.labels),
    Taints: chips(spec.taints),
    Created: time(metadata.createdAt),
    ID: code(metadata.id),
  }));
}

function conditions(node) {
  return card("Conditions", h("ul.rows", node.status.conditions.map(({ type, state, message, since }) => h("li",
    h("div.title", h("strong", type), badge(state, state === "true" ? "good" : "warn"), h("span.muted", time(since))),
    h("div.muted", capitalize(message))))));
}

function usageCard(signal, node) {
  const load = async () => (await get(path`nodes/${node.metadata.id}/history`, {}, signal)).samples ?? [];
  const history = pollSamples(signal, load);
  return region(signal, [history], () =>
    card("Usage", loaded(history, (samples) => usageCharts(samples, node.status))));
}

function vmList(signal, node) {
  return [
    h("h2", showsAllTenants() ? "VMs of all tenants" : `VMs of tenant ${session.tenant}`),
    ...listing(signal, {
      noun: ["VM"],
      isPerTenant: true,
      sources: [vms],
      items: () => allVMs().filter((vm) => vm.status.node === node.metadata.id),
      columns: () => vmColumns(),
      actions: vmActions,
      empty: () => empty("No VMs", !showsAllTenants() && "This tenant has no VMs on this node."),
    }),
  ];
}

/** @type {import("../lib/router.js").View} */
export const nodeView = {
  path: "/nodes/:name",
  title: "Nodes",
  needs: ["cluster:node:read"],
  render(signal, { name }) {
    const nodes = pollNodes(signal);
    const find = () => nodes.value?.find((node) => node.metadata.name === name);
    const missing = () =>
      h("div.card", empty(`There is no node named ${name}`, "It may have been removed.", link("/nodes", "All nodes")));
    return [
      region(signal, [nodes, drains], () => {
        const node = find();
        return [
          detailHeader(["/nodes", "Nodes"], name, node && stateBadges(node), node && actionButtons(nodeActions, node)),
          drainCard(name),
          loaded(nodes, () => (node
            ? h("div.columns", { key: "node" }, details(node),
              h("div.stack", card("Reserved capacity", capacityMeters([node])), conditions(node)))
            : missing())),
        ];
      }),
      rebuilding(signal, nodes, () => find() && isReady(find()), (inner) =>
        (find() && isReady(find()) ? usageCard(inner, find()) : [])),
      rebuilding(signal, nodes, () => find()?.metadata.id, (inner) =>
        (find() && can("vm:read") ? vmList(inner, find()) : [])),
    ];
  },
};
