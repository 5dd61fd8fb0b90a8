// The usage and the limits of tenants.

import { change, get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, exactSize, parseSize } from "../lib/format.js";
import { poll, region } from "../lib/live.js";
import { can, session } from "../lib/session.js";
import { actionButtons } from "../ui/actions.js";
import { ask } from "../ui/dialog.js";
import { columns, listing, pageHeader, pollList } from "../ui/page.js";
import { card, empty, facts, link, loaded, meter } from "../ui/widgets.js";

/** What a quota limits. `isCeiling` marks a limit that has no usage. */
const ITEMS = {
  vms: { label: "VMs" },
  cpus: { label: "vCPUs" },
  memory: { label: "Memory", isSize: true },
  disk: { label: "Disk", isSize: true },
  storage: { label: "Storage", isSize: true },
  images: { label: "Images" },
  snapshots: { label: "Snapshots" },
  networks: { label: "Networks" },
  ports: { label: "Published ports" },
  tasks: { label: "Tasks" },
  pools: { label: "Pools" },
  services: { label: "Services" },
  volumes: { label: "Volumes" },
  vmsPerNode: { label: "VMs per node", isCeiling: true },
  priority: { label: "Highest priority", isCeiling: true },
};

function itemMeter({ spec, status }, name, label = ITEMS[name].label) {
  return meter(label, status.usage[name] ?? 0, spec.quota[name], ITEMS[name].isSize ? bytes : String);
}

/** @type {(tenant: object, items: string[]) => HTMLElement} A tenant's usage of some items. */
export function quotaMeters(tenant, items) {
  return h("div.meters", items.map((name) => itemMeter(tenant, name)));
}

/** @type {(signal: AbortSignal) => import("../lib/live.js").Source} The current tenant, with its usage. */
export function pollTenant(signal) {
  return poll(signal, () => get(path`tenants/${session.tenant}`, {}, signal), () => 10_000);
}

function limitField(name, limit) {
  const { label, isSize } = ITEMS[name];
  const field = { name, label, placeholder: "no limit", isHalf: true };
  if (!isSize) return { ...field, type: "number", min: 0, value: limit };
  return { ...field, parse: parseSize, value: limit === undefined ? undefined : exactSize(limit) };
}

const edit = {
  label: "Edit quota",
  needs: ["cluster:tenant:change"],
  run: ({ metadata, spec }) => ask({
    title: `Quota of tenant ${metadata.name}`,
    text: "An empty field means no limit. A lower limit does not stop what is already running.",
    fields: Object.keys(ITEMS).map((name) => limitField(name, spec.quota[name])),
    submit: "Save",
    run(values) {
      const removed = Object.keys(ITEMS).filter((name) => name in spec.quota && values[name] === undefined);
      return change(path`tenants/${metadata.name}/quota`, { limits: values, removed });
    },
  }),
};

function usageCard(tenant) {
  const [ceilings, counted] = [true, undefined].map((isCeiling) =>
    Object.keys(ITEMS).filter((name) => ITEMS[name].isCeiling === isCeiling));
  const limits = ceilings.filter((name) => name in tenant.spec.quota);
  return card(`Tenant ${tenant.metadata.name}`, quotaMeters(tenant, counted),
    limits.length > 0 && facts(Object.fromEntries(limits.map((name) => [ITEMS[name].label, tenant.spec.quota[name]]))));
}

function allTenants(signal) {
  const usage = (name, visibility) => ({
    title: ITEMS[name].label,
    class: visibility,
    cell: (tenant) => itemMeter(tenant, name, ""),
    sort: (tenant) => tenant.status.usage[name] ?? 0,
  });
  const name = ({ metadata }) => h("strong", link("/quotas", metadata.name, { tenant: metadata.name }));
  return [h("h2", "All tenants"), listing(signal, {
    noun: ["tenant"],
    sources: [pollList(signal, "tenants")],
    columns: () => [
      { ...columns.name, cell: name },
      usage("vms"),
      ...["cpus", "memory", "disk"].map((item) => usage(item, "wide")),
    ],
    actions: [edit],
    empty: () => empty("No tenants", "Create one with covey tenant create."),
  })];
}

/** @type {import("../lib/router.js").View} */
export const quotasView = {
  path: "/quotas",
  title: "Quotas",
  needs: ["tenant:read"],
  render(signal) {
    const tenant = pollTenant(signal);
    return [
      region(signal, [tenant], () => [
        pageHeader("Quotas", "What tenants use, and what they may use.",
          tenant.value && actionButtons([edit], tenant.value)),
        loaded(tenant, usageCard),
      ]),
      can("cluster:tenant:read") && allTenants(signal),
    ];
  },
};
