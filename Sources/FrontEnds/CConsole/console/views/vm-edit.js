// The form that changes a VM, as `covey vm set` does.

import { change, path, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { exactSize, pairs, parseDuration, parseList, parsePairs, parseSize } from "../lib/format.js";
import { ask } from "../ui/dialog.js";
import { table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { badge } from "../ui/widgets.js";

const TONES = { now: "good", "next-start": "warn", refused: "bad" };

const moment = (applies) => badge(applies.replace("-", " "), TONES[applies]);
const without = (items, others) => items.filter((item) => !others.includes(item));
const portsOf = ({ spec }) => [...(spec.ports ?? []), ...(spec.unclaimedPorts ?? [])];

/** A label that one line of the form cannot hold is left as it is. */
function editableLabels({ metadata }) {
  return Object.fromEntries(Object.entries(metadata.labels).filter(([, value]) => !/[\r\n]|\s$/.test(value)));
}

function fields(vm) {
  const { spec } = vm;
  const half = { isHalf: true };
  const size = (value) => ({ value: value && exactSize(value), parse: parseSize, required: Boolean(value), ...half });
  const lines = { type: "lines", placeholder: "KEY=VALUE, one per line", parse: parsePairs };
  const period = { parse: (text) => (text === "never" ? "0s" : parseDuration(text)), ...half };
  const policies = [...new Set(["never", "on-failure", "always", spec.restart])];
  const idleStop = spec.idleStopMilliseconds && `${Math.ceil(spec.idleStopMilliseconds / 1000)}s`;
  const idle = spec.idleMilliseconds && `${Math.ceil(spec.idleMilliseconds / 1000)}s`;
  const advanced = [
    // Values may be secrets, so the present ones are not shown.
    { name: "environment", label: "Set variables", ...lines },
    {
      name: "removedEnvironment",
      label: "Remove variables",
      parse: parseList,
      hint: `It has ${Object.keys(spec.environment).sort().join(", ") || "none"}.`,
    },
    { name: "egress", label: "Egress policy", value: spec.egress, placeholder: "that of its networks" },
    { name: "ttl", label: "Time to live", placeholder: "unchanged, never, or such as 2h", ...period },
    { name: "idle", label: "Sleep when idle for", value: idle, placeholder: "never", ...period },
    { name: "idleStop", label: "Stop when idle for", value: idleStop, placeholder: "never", ...period },
    { name: "startAtBoot", label: "Start it when its host boots", type: "checkbox", value: spec.startAtBoot },
    { name: "protected", label: "Protect it from deletion", type: "checkbox", value: spec.protected },
  ];
  return [
    { name: "cpus", label: "vCPUs", type: "number", min: 1, value: spec.cpus, required: true, ...half },
    { name: "memoryBytes", label: "Memory", ...size(spec.memory) },
    { name: "diskBytes", label: "Disk", placeholder: "unchanged; it can only grow", ...size(spec.disk) },
    { name: "restart", label: "Restart policy", options: policies, value: spec.restart, ...half },
    { name: "ports", label: "Published ports", value: portsOf(vm).join(" "), placeholder: "8080:80", parse: parseList },
    { name: "description", label: "Description", value: spec.description },
    { name: "labels", label: "Labels", value: pairs(editableLabels(vm)).join("\n"), ...lines },
    ...advanced.map((field) => ({ ...field, isAdvanced: true })),
  ];
}

/** The request has only what the user has edited, so that it undoes nobody else's change. */
function updateRequest(vm, edited) {
  const [oldPorts, oldLabels] = [portsOf(vm), editableLabels(vm)];
  const conversions = {
    description: (description = "") => ({ description }),
    egress: (egress = "") => ({ egress }),
    idle: (idle = "0s") => ({ idle }),
    idleStop: (idleStop = "0s") => ({ idleStop }),
    restart: (mode) => ({ restart: { mode } }),
    ports: (ports = []) => ({
      publish: without(ports, oldPorts),
      unpublish: without(oldPorts, ports).map((port) => port.replace(/:\d+(\/\w+)?$/, "$1")),
    }),
    labels: (labels = {}) => ({
      labels: Object.fromEntries(Object.entries(labels).filter(([key, value]) => oldLabels[key] !== value)),
      removedLabels: without(Object.keys(oldLabels), Object.keys(labels)),
    }),
  };
  const parts = Object.entries(edited).map(([name, value]) => conversions[name]?.(value) ?? { [name]: value });
  return Object.assign({}, ...parts);
}

function changeTable(changes) {
  if (changes.length === 0) throw new Error("nothing has been changed");
  return table({
    items: changes,
    key: ({ field }) => field,
    columns: [
      { title: "Setting", class: "wrap", cell: ({ field }) => field },
      { title: "Change", class: "wrap", cell: ({ from = "none", to = "none" }) => `${from} → ${to}` },
      { title: "Applies", class: "wrap", cell: ({ applies, reason }) => [moment(applies), h("div.muted", reason)] },
    ],
  });
}

/** @type {import("../ui/actions.js").Action} */
export const editVM = {
  label: "Edit",
  needs: ["vm:change", "vm:use"],
  when: (vm) => !vm.spec.deleting,
  run(vm) {
    async function update(edited, dryRun) {
      if (Object.keys(edited).length === 0) return [];
      const body = { ...updateRequest(vm, edited), dryRun };
      return (await change(path`vms/${vm.metadata.id}`, body, tenantOf(vm.metadata))).changes ?? [];
    }
    return ask({
      title: `Edit ${vm.metadata.name}`,
      fields: fields(vm),
      omitsUnchanged: true,
      review: async (edited) => changeTable(await update(edited, true)),
      submit: "Apply",
      async run(edited) {
        const later = (await update(edited)).filter(({ applies }) => applies !== "now").map(({ field }) => field);
        toast(`Changed ${vm.metadata.name}`, later.length > 0 && `At the next start: ${later.join(", ")}`);
      },
    });
  },
};
