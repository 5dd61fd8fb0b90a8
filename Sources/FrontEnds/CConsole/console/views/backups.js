// The list of backups, and the VMs whose backups have failed or are overdue.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { poll, region } from "../lib/live.js";
import { allVMs, vms } from "../lib/stores.js";
import { perTenant } from "../lib/tenants.js";
import { listPage } from "../ui/page.js";
import { code, notice, problem, resourceLink, time } from "../ui/widgets.js";
import { isOfStack, restoreActions } from "./backup-restore.js";

/** Each load runs restic on every store. */
const POLL_INTERVAL = 60_000;

function pollBackups(signal) {
  return poll(signal, async () => {
    const lists = await perTenant(signal, async (tenant) => {
      const { items = [], errors = [] } = await get("backups", { tenant }, signal)
        .catch((error) => (error.status === 0 || signal.aborted ? Promise.reject(error) : { errors: [error] }));
      return { items: items.map((backup) => ({ ...backup, metadata: { id: backup.id, name: backup.id, tenant } })), errors };
    });
    return { items: lists.flatMap(({ items }) => items), errors: lists.flatMap(({ errors }) => errors) };
  }, () => POLL_INTERVAL);
}

function warnings(backups) {
  const failing = allVMs().flatMap((vm) => vm.status.conditions
    .filter(({ type, state }) => type === "BackedUp" && state === "false")
    .map(({ message }) => notice("warn", resourceLink("vm", vm.metadata.name, vm), message)));
  return [...failing, ...(backups.value?.errors ?? []).map(problem)];
}

const subject = (backup) => (isOfStack(backup) ? `stack ${backup.stack.name}` : backup.vm);

function note({ lacks = [], heldFor = [] }) {
  const names = (items) => items.map(({ kind, name }) => `${kind} ${name}`).join(", ");
  return [
    lacks.length > 0 && h("div.cell-error", `incomplete: lacks ${names(lacks)}`),
    heldFor.length > 0 && h("div", `held: last with ${names(heldFor)}`),
  ];
}

function vmCell(backup) {
  const vm = vms.value?.get(backup.vmID);
  return vm ? resourceLink("vm", vm.metadata.name, vm) : subject(backup);
}

/** @type {import("../lib/router.js").View} */
export const backupsView = {
  path: "/backups",
  title: "Backups",
  needs: ["backup:read"],
  render(signal) {
    const backups = pollBackups(signal);
    const [header, list] = listPage(signal, {
      title: "Backups",
      summary: "The disks and volumes of VMs and stacks, in S3, SFTP or directory stores.",
      noun: ["backup"],
      isPerTenant: true,
      sources: [backups, vms],
      items: ({ items }) => items,
      key: (backup) => `${backup.metadata.tenant}/${backup.store}/${backup.id}`,
      columns: () => [
        { title: "VM", cell: vmCell, sort: subject },
        { title: "Taken", cell: (backup) => time(backup.takenAt), sort: (backup) => backup.takenAt },
        { title: "Size", cell: (backup) => bytes(backup.size), sort: (backup) => backup.size },
        { title: "Store", class: "wide", cell: (backup) => backup.store, sort: (backup) => backup.store },
        { title: "Kind", class: "wide", cell: (backup) => (backup.scheduled ? "scheduled" : "manual") },
        { title: "Note", cell: note },
        { title: "ID", class: "wide", cell: (backup) => code(backup.id) },
      ],
      order: "-Taken",
      text: (backup) => [subject(backup), backup.store],
      actions: restoreActions,
      empty: ["No backups yet", "Add a store with covey backup store add, and then back up a VM.", "covey backup create VM"],
    });
    return [header, region(signal, [backups, vms], () => warnings(backups)), list];
  },
};
