// The list of snapshots.

import { WAIT, path, post, tenantOf } from "../lib/api.js";
import { bytes } from "../lib/format.js";
import { vms } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, listing, pollList } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { empty, resourceLink } from "../ui/widgets.js";
import { openNewVM } from "./vm-create.js";
import { inPhase } from "./vm-state.js";

const isReady = (snapshot) => snapshot.status.state === "ready";
const sourceVM = (snapshot) => vms.value?.get(snapshot.spec.machine.machine);
const cold = { name: "cold", label: "Boot from the disk, without the saved memory", type: "checkbox" };

function revert(snapshot) {
  const { metadata } = snapshot;
  const vm = sourceVM(snapshot);
  const mustStop = !inPhase("stopped", "failed")(vm);
  const query = tenantOf(metadata, WAIT);
  const volumes = (snapshot.status.volumes ?? []).map(({ name }) => `, volume ${name}`).join("");
  return ask({
    title: `Revert ${vm.metadata.name} to ${metadata.name}?`,
    text: [
      mustStop && "The VM is stopped first. ",
      `This overwrites its root disk${volumes}. All that it has written there since the snapshot is lost.`,
    ],
    fields: [cold],
    submit: mustStop ? "Stop and revert" : "Revert",
    isDestructive: true,
    async run(values) {
      if (mustStop) await post(path`vms/${vm.metadata.id}/stop`, {}, query);
      await post(path`snapshots/${metadata.id}/restore`, { ...values, ...(volumes && { overwriteVolumes: true }) }, query);
      toast(`Reverted ${vm.metadata.name} to ${metadata.name}`);
    },
  });
}

const actions = [
  {
    label: "Restore as a new VM",
    needs: ["snapshot:use", "vm:create"],
    when: isReady,
    run: ({ metadata }) => ask({
      title: `Restore ${metadata.name} as a new VM`,
      fields: [{ name: "newName", label: "Name of the VM", required: true }, cold],
      submit: "Restore",
      async run(values) {
        openNewVM((await post(path`snapshots/${metadata.id}/restore`, values, tenantOf(metadata))).virtualMachine);
      },
    }),
  },
  {
    label: "Revert its VM",
    needs: ["snapshot:use", "vm:change", "vm:delete", "vm:use"],
    // Stopping a VM that was created with --rm would delete it.
    when: (snapshot) => isReady(snapshot) && sourceVM(snapshot)?.spec.removeWhenStopped === false,
    run: revert,
  },
  deleteAction("snapshot", "It goes to the trash. VMs restored from it keep running.", { query: WAIT }),
];

function vmCell(snapshot) {
  const vm = sourceVM(snapshot);
  return vm ? resourceLink("vm", vm.metadata.name, vm) : [snapshot.spec.machine.name, vms.isComplete && " (deleted)"];
}

const snapshotColumns = [
  columns.name,
  columns.state,
  { title: "VM", cell: vmCell, sort: (snapshot) => snapshot.spec.machine.name },
  { title: "Memory", class: "wide", cell: ({ status }) => bytes(status.memory) || "none" },
  { title: "Disk", class: "wide", cell: ({ status }) => bytes(status.disk) },
  columns.created,
];

/** @type {(signal: AbortSignal, current: () => object) => HTMLElement[]} The snapshots on a VM's page. */
export function snapshotsTab(signal, current) {
  return listing(signal, {
    noun: ["snapshot"],
    sources: [pollList(signal, "snapshots"), vms],
    items: (all) => all.filter(({ spec }) => spec.machine.machine === current().metadata.id),
    columns: () => snapshotColumns.filter(({ title }) => title !== "VM"),
    order: "-Created",
    actions,
    empty: () => empty("No snapshots", "A snapshot saves this VM's disk, writable volumes and memory."),
  });
}

/** @type {import("../lib/router.js").View} */
export const snapshotsView = {
  path: "/snapshots",
  title: "Snapshots",
  needs: ["snapshot:read"],
  render: (signal) => listPage(signal, {
    title: "Snapshots",
    summary: "The saved disks and memory of VMs.",
    noun: ["snapshot"],
    isPerTenant: true,
    sources: [pollList(signal, "snapshots"), vms],
    columns: () => snapshotColumns,
    text: (snapshot) => [snapshot.spec.machine.name],
    actions,
    empty: ["No snapshots yet", "Choose Snapshot on a VM's page to save its state."],
  }),
};
