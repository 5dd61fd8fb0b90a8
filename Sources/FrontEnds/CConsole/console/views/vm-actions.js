// What can be done to a VM.

import { WAIT, path, post, tenantOf } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { navigate } from "../lib/router.js";
import { names } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { toast, whileShowing } from "../ui/toast.js";
import { editVM } from "./vm-edit.js";
import { inPhase } from "./vm-state.js";

const isRunning = inPhase("running");

function call(vm, verb, body, query) {
  return post(path`vms/${vm.metadata.id}/${verb}`, body, tenantOf(vm.metadata, query));
}

/** An action that needs no input. The VM's state shows its progress, and its failure. */
function simple(label, when, isRare) {
  const run = (vm) => call(vm, label.toLowerCase());
  return { label, needs: ["vm:change"], when, isRare, run, bulk: { run } };
}

const stop = {
  label: "Stop",
  needs: ["vm:change"],
  when: (vm) => vm.spec.wanted !== "stopped" && !inPhase("stopped", "failed", "deleting")(vm),
  run: (vm) => ask({
    title: `Stop VM ${vm.metadata.name}?`,
    text: vm.spec.removeWhenStopped
      ? "This VM is deleted, with its disk, when it stops." : "Its processes exit. Its disk is kept.",
    fields: [{ name: "force", label: "Skip the graceful shutdown", type: "checkbox" }],
    submit: "Stop",
    isDestructive: true,
    run: (values) => call(vm, "stop", values),
  }),
  bulk: { run: (vm) => call(vm, "stop"), warning: "Their processes exit. A VM that was created with --rm is deleted." },
};

const restart = {
  label: "Restart",
  needs: ["vm:change"],
  when: isRunning,
  isRare: true,
  run: (vm) => ask({
    title: `Restart VM ${vm.metadata.name}?`,
    text: "Its processes exit, and it boots again from its disk.",
    submit: "Restart",
    isDestructive: true,
    run: () => call(vm, "restart"),
  }),
  bulk: { run: (vm) => call(vm, "restart"), warning: "Their processes exit, and they boot again from their disks." },
};

const fork = {
  label: "Fork",
  needs: ["vm:create", "vm:use"],
  when: isRunning,
  run: (vm) => ask({
    title: `Fork ${vm.metadata.name}`,
    text: "Each copy starts with this VM's memory, processes and disk. The VM is paused briefly.",
    fields: [
      { name: "count", label: "Copies", type: "number", min: 1, value: 1, required: true, isHalf: true },
      { name: "newName", label: "Name or prefix", placeholder: "generated", isHalf: true },
    ],
    submit: "Fork",
    async run(values) {
      const { left = [] } = await call(vm, "fork", values, WAIT);
      const notes = left.map((note) => `Not copied: ${note}`);
      toast(`Forked ${vm.metadata.name} into ${plural(values.count, "copy", "copies")}`, ...notes);
    },
  }),
};

const snapshot = {
  label: "Snapshot",
  needs: ["snapshot:create", "vm:use"],
  when: inPhase("running", "paused", "stopped"),
  run: (vm) => ask({
    title: `Take a snapshot of ${vm.metadata.name}`,
    text: "A snapshot has the VM's disk and, if the VM is running, its memory.",
    fields: [{ name: "name", label: "Name", placeholder: "generated" }],
    submit: "Take snapshot",
    async run(values) {
      const response = await post("snapshots", { ...values, machine: vm.metadata.id }, tenantOf(vm.metadata, WAIT));
      toast(`Took snapshot ${response.snapshot.metadata.name}`);
    },
  }),
};

const migrate = {
  label: "Migrate",
  needs: ["vm:change"],
  when: inPhase("running", "paused", "stopped"),
  isRare: true,
  run: (vm) => ask({
    title: `Migrate ${vm.metadata.name}`,
    text: "The VM moves to another node with its disks and volumes. After a failure it stays where it is.",
    fields: [
      {
        name: "node",
        label: "Node",
        placeholder: "the scheduler's choice",
        suggestions: names("nodes", "cluster:node:read"),
      },
      {
        name: "mode",
        label: "Mode",
        options: [
          ["auto", "Automatic: the least disruptive"],
          ["live", "Live: it keeps running"],
          ["suspend", "Suspend: it is paused during the move"],
          ["cold", "Cold: it shuts down and boots again"],
        ],
      },
    ],
    submit: "Migrate",
    busyText: "Migrating. The move continues if you close this dialog.",
    async run(values) {
      const { node, mode, notLive } = await call(vm, "migrate", values, WAIT);
      toast(`Migrated ${vm.metadata.name} to ${node} (${mode})`, notLive && `Not live: ${notLive}`);
    },
  }),
};

const suspend = {
  ...simple("Suspend", inPhase("running", "paused"), true),
  run: (vm) => whileShowing(`Suspending ${vm.metadata.name}…`, call(vm, "suspend", {}, WAIT)),
  bulk: { run: (vm) => call(vm, "suspend", {}, WAIT) },
};

function leavePage(vm) {
  const [, section, name] = location.pathname.split("/");
  if (section === "vms" && [vm.metadata.name, vm.metadata.id].includes(name)) navigate("/vms");
}

/** @type {import("../ui/actions.js").Action[]} */
export const vmActions = [
  simple("Start", inPhase("stopped", "failed")),
  simple("Resume", inPhase("paused")),
  stop,
  restart,
  simple("Pause", isRunning, true),
  suspend,
  editVM,
  fork,
  snapshot,
  migrate,
  deleteAction("vm", "The VM is stopped, and its disk is deleted for good. Its volumes and snapshots are kept.", {
    noun: "VM",
    query: { force: true, ...WAIT },
    done: leavePage,
  }),
];
