// The list of snapshots.

import { WAIT, path, post } from "../lib/api.js";
import { bytes } from "../lib/format.js";
import { vms } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { resourceLink } from "../ui/widgets.js";
import { openNewVM } from "./vm-create.js";

const isReady = (snapshot) => snapshot.status.state === "ready";
const sourceVM = (snapshot) => vms.value?.get(snapshot.spec.machine.machine);
const cold = { name: "cold", label: "Boot from the disk, without the saved memory", type: "checkbox" };

const actions = [
  {
    label: "Restore as a new VM",
    needs: ["snapshot:use", "vm:create"],
    when: isReady,
    run: ({ metadata }) => ask({
      title: `Restore ${metadata.name} as a new VM`,
      fields: [{ name: "newName", label: "Name of the VM", required: true }, cold],
      submit: "Restore",
      run: async (values) => openNewVM((await post(path`snapshots/${metadata.id}/restore`, values)).virtualMachine),
    }),
  },
  {
    label: "Revert its VM",
    needs: ["snapshot:use", "vm:change", "vm:delete", "vm:use"],
    when: (snapshot) => isReady(snapshot) && sourceVM(snapshot),
    run: ({ metadata, spec }) => ask({
      title: `Revert ${spec.machine.name} to ${metadata.name}?`,
      text: "Everything that the VM has written to its disk since the snapshot is lost. The VM must be stopped.",
      fields: [cold],
      submit: "Revert",
      isDestructive: true,
      async run(values) {
        await post(path`snapshots/${metadata.id}/restore`, values, WAIT);
        toast(`Reverted ${spec.machine.name} to ${metadata.name}`);
      },
    }),
  },
  deleteAction("snapshot", "The saved state is deleted for good. VMs restored from it keep running.", { query: WAIT }),
];

function vmCell(snapshot) {
  const vm = sourceVM(snapshot);
  return vm ? resourceLink("vm", vm.metadata.name) : [snapshot.spec.machine.name, vms.isComplete && " (deleted)"];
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
    sources: [pollList(signal, "snapshots"), vms],
    columns: () => [
      columns.name,
      columns.state,
      { title: "VM", cell: vmCell, sort: (snapshot) => snapshot.spec.machine.name },
      { title: "Memory", class: "wide", cell: ({ status }) => bytes(status.memory) || "none" },
      { title: "Disk", class: "wide", cell: ({ status }) => bytes(status.disk) },
      columns.created,
    ],
    text: (snapshot) => [snapshot.spec.machine.name],
    actions,
    empty: ["No snapshots yet", "Choose Snapshot on a VM's page to save its state."],
  }),
};
