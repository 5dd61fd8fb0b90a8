// The list of stacks and Compose projects, with their copies and backups.

import { WAIT, list, path, post, remove, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { duration, parseDuration } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { perTenant } from "../lib/tenants.js";
import { ask } from "../ui/dialog.js";
import { columns, listPage } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { chips, resourceLink, time } from "../ui/widgets.js";

const SCHEDULE = ["backup:create", "backup:delete", "vm:use"];
const store = { name: "store", label: "Store", placeholder: "that of the schedule, or the only one", isAdvanced: true };

const schedule = (stack, body) => post(path`stacks/${stack.name}/backup-schedule`, body, tenantOf(stack));

const period = { parse: parseDuration, isHalf: true };

const actions = [
  {
    label: "Fork",
    needs: ["vm:create", "vm:change", "vm:use", "network:create"],
    run: (stack) => ask({
      title: `Fork ${stack.name}`,
      text: "The copy has its own volumes, networks and loopback ports. The original is paused for a moment.",
      fields: [
        { name: "newName", label: "Name of the copy", required: true },
        { name: "ttl", label: "Remove it after", placeholder: "never, or such as 2d", ...period },
        { name: "idle", label: "Sleep when idle for", placeholder: "never, or such as 10m", ...period },
        { name: "egress", label: "Egress policy", placeholder: "closed", isAdvanced: true },
      ],
      submit: "Fork",
      busyText: "The stack is being copied and started.",
      async run(values) {
        const copy = await post(path`stacks/${stack.name}/fork`, values, tenantOf(stack));
        const ports = copy.members.flatMap((member) => member.ports ?? []);
        toast([`Forked stack ${stack.name} as ${copy.name}`, ...ports].join(", "));
      },
    }),
  },
  {
    label: "Back up",
    needs: ["backup:create", "vm:use"],
    run: (stack) => ask({
      title: `Back up ${stack.name}?`,
      text: "Its VMs are paused for a moment, so that all disks are from one instant.",
      fields: [store],
      submit: "Back up",
      busyText: "The disks are being copied and uploaded.",
      async run(values) {
        await post(path`stacks/${stack.name}/backup`, values, tenantOf(stack, WAIT));
        toast(`Backed up stack ${stack.name}`);
      },
    }),
  },
  {
    label: "Schedule backups",
    needs: SCHEDULE,
    run: (stack) => ask({
      title: `Schedule backups of ${stack.name}`,
      fields: [
        { name: "every", label: "Every", placeholder: "1h", parse: parseDuration, required: true, isHalf: true },
        { name: "keep", label: "Keep", type: "number", min: 1, required: true, value: stack.backups?.keep, isHalf: true },
        store,
      ],
      submit: "Schedule",
      run: (values) => schedule(stack, values),
    }),
  },
  {
    label: "Remove schedule",
    style: "danger",
    needs: SCHEDULE,
    when: (stack) => Boolean(stack.backups),
    run: (stack) => ask({
      title: `Stop backing up ${stack.name}?`,
      text: "Its backups stay in their store.",
      submit: "Remove schedule",
      isDestructive: true,
      run: () => schedule(stack, {}),
    }),
  },
  {
    label: "Remove",
    style: "danger",
    needs: ["vm:delete"],
    run: (stack) => ask({
      title: `Remove ${stack.name}?`,
      text: "Its VMs, services and networks are deleted. Its backups stay.",
      fields: [{ name: "volumes", label: "Also move its volumes to the trash", type: "checkbox" }],
      submit: "Remove",
      isDestructive: true,
      busyText: "The stack is being removed.",
      run: ({ volumes }) => remove(path`stacks/${stack.name}`, tenantOf(stack, { volumes })),
    }),
  },
];

function members(stack) {
  return [
    ...stack.machines.map((name) => h("div", resourceLink("vm", name, stack))),
    ...stack.services.map((name) => h("div", `service ${name}`)),
  ];
}

function kind(stack) {
  if (!stack.original) return stack.kind;
  return [`copy of ${stack.original}`, stack.expiresAt && h("div", "expires ", time(stack.expiresAt))];
}

const running = (stack) => (stack.sleeping ? `${stack.running} (${stack.sleeping} asleep)` : stack.running);

function backups({ backups: plan, warning }) {
  return [
    plan ? `every ${duration(plan.everyMilliseconds)}, keep ${plan.keep}` : "no schedule",
    warning && h("div.cell-error", warning),
  ];
}

async function loadStacks(signal) {
  const lists = await perTenant(signal, (tenant) => list("stacks", { tenant }, signal));
  return lists.flat().map((stack) => ({
    ...stack,
    metadata: { id: `${stack.tenant}/${stack.name}`, name: stack.name, tenant: stack.tenant },
  }));
}

/** @type {import("../lib/router.js").View} */
export const stacksView = {
  path: "/stacks",
  title: "Stacks",
  needs: ["vm:read", "service:read", "volume:read"],
  render: (signal) => listPage(signal, {
    title: "Stacks",
    summary: "Stacks, Compose projects, and services that are part of neither. Each is forked and backed up as a whole.",
    noun: ["stack"],
    isPerTenant: true,
    sources: [poll(signal, () => loadStacks(signal))],
    columns: () => [
      columns.name,
      { title: "Kind", class: "wide", cell: kind, sort: (stack) => stack.kind },
      { title: "Members", class: "text", cell: members },
      { title: "Running VMs", cell: running, sort: (stack) => stack.running },
      { title: "Volumes", class: "wide", cell: (stack) => chips(stack.volumes) },
      { title: "Backups", class: "text", cell: backups },
      { title: "Last backup", class: "wide", cell: ({ backup }) => backup?.takenAt && time(backup.takenAt) },
    ],
    text: (stack) => [...stack.machines, ...stack.services, ...stack.volumes],
    actions,
    empty: ["No stacks yet", "A stack file declares VMs, services, volumes and networks.", "covey apply -f stack.yaml"],
  }),
};
