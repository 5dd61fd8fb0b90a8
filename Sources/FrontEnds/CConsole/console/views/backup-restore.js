// The actions that restore a backup.

import { path, stream, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { names } from "../lib/stores.js";
import { ask, tell } from "../ui/dialog.js";

const CREATE = ["backup:use", "vm:create", "vm:change", "image:create"];
const BUSY = "The data is being downloaded. Keep this tab open.";

/** @type {(backup: object) => boolean} */
export const isOfStack = (backup) => backup.stack?.role === "whole";

/** The fields for a backup that has host directories, or lacks something. */
function directoryFields({ holds = [], lacks = [] }) {
  const paths = holds.filter(({ kind }) => kind === "directory").map(({ name }) => name);
  if (paths.length + lacks.length === 0) return [];
  return [
    { name: "acceptDirectories", label: "Write and mount its host directories", type: "checkbox", hint: paths.join(", ") },
    {
      name: "exclude",
      label: "Do without",
      type: "lines",
      hint: "A directory or a lacking member on each line.",
      parse: (text) => text.split("\n").map((line) => line.trim()).filter(Boolean),
    },
  ];
}

const noteList = (notes = []) => h("ul", notes.map((note) => h("li", note)));

/** Resolves to the last message of a restore. */
async function restore(route, backup, { acceptDirectories, exclude, ...values }) {
  let last;
  const named = acceptDirectories || exclude?.length ? { options: { acceptDirectories, exclude } } : {};
  const options = { method: "POST", body: { ...values, ...named, store: backup.store }, query: tenantOf(backup.metadata) };
  await stream(route, options, (message) => (last = message));
  return last;
}

/** Asks for the options, and shows the notes afterwards. */
async function askAndRestore(dialog, run) {
  let result;
  await ask({ submit: "Restore", busyText: BUSY, ...dialog, run: async (values) => (result = await run(values)) });
  if (result) tell("Restored", noteList(result.notes));
}

function restoreStack(backup) {
  const call = (values) => restore(path`stacks/${backup.stack.name}/restore`, backup, { ...values, backup: backup.id });
  return askAndRestore({
    title: `Restore stack ${backup.stack.name}`,
    fields: [
      {
        name: "newName",
        label: "Name",
        placeholder: backup.stack.name,
        hint: "Another name gives a copy, which reaches nothing and has no schedules.",
      },
      { name: "keepExisting", label: "Restore only what does not exist", type: "checkbox" },
      ...directoryFields(backup),
    ],
    review: async (values) => noteList((await call({ ...values, dryRun: true })).notes),
  }, call);
}

function restoreVM(backup) {
  return askAndRestore({
    title: `Restore VM ${backup.vm}`,
    text: "It overwrites nothing: a volume whose name is taken gets another.",
    fields: [{ name: "vm", label: "Name", placeholder: backup.vm, hint: "Another name gives a copy, which reaches nothing." }, ...directoryFields(backup)],
  }, (values) => restore(path`backups/${backup.id}/restore`, backup, values));
}

function restoreVolumes(backup) {
  return askAndRestore({
    title: `Restore the volumes of ${backup.vm}`,
    text: "With a service, they replace the volumes of one of its replicas, which is restarted. What they replace goes to the trash.",
    fields: [
      { name: "service", label: "Service", value: backup.service, suggestions: names("services", "service:read"), isHalf: true },
      { name: "slot", label: "Replica", type: "number", min: 1, placeholder: "as in the backup", isHalf: true },
      { name: "replace", label: "Replace volumes of the same names", type: "checkbox" },
    ],
    isDestructive: true,
  }, (values) => restore(path`backups/${backup.id}/restore-volumes`, backup, values));
}

/** @type {import("../ui/actions.js").Action[]} */
export const restoreActions = [
  { label: "Restore", needs: CREATE, run: (backup) => (isOfStack(backup) ? restoreStack(backup) : restoreVM(backup)) },
  {
    label: "Restore volumes",
    needs: ["backup:use", "volume:create"],
    when: (backup) => !isOfStack(backup),
    run: restoreVolumes,
  },
];
