// The form that creates a VM.

import { path, post } from "../lib/api.js";
import { parseCommand, parseDuration, parseList, parsePairs, parseSize } from "../lib/format.js";
import { navigate } from "../lib/router.js";
import { showsAllTenants } from "../lib/session.js";
import { names, vms } from "../lib/stores.js";
import { ask } from "../ui/dialog.js";
import { toast } from "../ui/toast.js";

/** Explains why creating a VM or a task can take long. */
export const PULL_NOTICE = "If the image is not here yet, it is pulled first. That can take a few minutes.";

/**
 * The fields that VMs and tasks share. Their names are those of the request.
 * @param {Partial<import("../ui/dialog.js").Field>} command What differs about the command.
 * @returns {import("../ui/dialog.js").Field[]}
 */
export function machineFields(command) {
  const images = names("images", "image:read").then((found) => [...new Set([...found, "busybox"])]);
  const lines = { type: "lines", placeholder: "KEY=VALUE, one per line", parse: parsePairs, isAdvanced: true };
  return [
    { name: "name", label: "Name", placeholder: "generated", isHalf: true },
    { name: "image", label: "Image", placeholder: "debian", required: true, suggestions: images, isHalf: true },
    { name: "program", label: "Command", parse: parseCommand, ...command },
    { name: "cpus", label: "vCPUs", type: "number", min: 1, placeholder: "default", isHalf: true },
    { name: "memoryBytes", label: "Memory", placeholder: "default, or such as 512M", parse: parseSize, isHalf: true },
    { name: "environment", label: "Environment", ...lines },
    { name: "labels", label: "Labels", ...lines },
  ];
}

/** @type {(text: string) => object[]} */
export function parseMounts(text) {
  return parseList(text).map((mount) => {
    const [volume, mountPoint, mode] = mount.split(":");
    if (!mountPoint || (mode ?? "ro") !== "ro") throw new Error("Write VOLUME:/PATH or VOLUME:/PATH:ro.");
    return { volume, path: mountPoint, readOnly: mode === "ro" };
  });
}

function vmFields() {
  const half = { isHalf: true, isAdvanced: true };
  return [
    ...machineFields({
      placeholder: "the image's init or entrypoint",
      hint: "The VM stops when it exits. Quotes group words; no shell is involved.",
    }),
    { name: "description", label: "Description", isAdvanced: true },
    { name: "diskBytes", label: "Disk", placeholder: "10G", parse: parseSize, ...half },
    { name: "ports", label: "Published ports", placeholder: "8080:80", parse: parseList, ...half },
    { name: "volumes", label: "Volumes", placeholder: "data:/var/lib/data", parse: parseMounts, ...half },
    {
      name: "networks",
      label: "Network",
      placeholder: "default",
      suggestions: names("networks", "network:read"),
      parse: (text) => parseList(text).map((network) => ({ network })),
      ...half,
    },
    {
      name: "restart",
      label: "Restart policy",
      options: ["never", "on-failure", "always"],
      parse: (mode) => ({ mode }),
      ...half,
    },
    { name: "ttl", label: "Delete after", placeholder: "never, or such as 2h", parse: parseDuration, ...half },
    { name: "noStart", label: "Create it without starting it", type: "checkbox", isAdvanced: true },
  ];
}

/** @type {(vm: object) => void} Opens the page of a VM that the watch may not have reported yet. */
export function openNewVM(vm) {
  if (vms.value && !vms.value.has(vm.metadata.id)) vms.value.set(vm.metadata.id, vm);
  // A user who has closed the dialog is doing something else by now.
  if (document.querySelector("dialog[open]") && !showsAllTenants()) navigate(path`/vms/${vm.metadata.name}`);
  else toast(`Created VM ${vm.metadata.name}`);
}

/** @type {import("../ui/actions.js").Action} */
export const createVM = {
  label: "Create VM",
  style: "primary",
  needs: ["vm:create"],
  run: () => ask({
    title: "Create a VM",
    fields: vmFields(),
    submit: "Create",
    busyText: PULL_NOTICE,
    run: async (values) => openNewVM((await post("vms", values)).virtualMachine),
  }),
};
