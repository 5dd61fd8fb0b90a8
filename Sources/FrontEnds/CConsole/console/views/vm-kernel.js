// Marks the VMs whose kernel is older than the default, by the same rule as `covey ps`.

import { h } from "../lib/dom.js";
import { Source } from "../lib/live.js";
import { can } from "../lib/session.js";
import { pollList } from "../ui/page.js";
import { badge } from "../ui/widgets.js";

const releaseNumbers = ({ status }) => (status.release?.match(/\d+/g) ?? []).join(".");

function isOlder(kernel, other) {
  const order = releaseNumbers(kernel).localeCompare(releaseNumbers(other), "en", { numeric: true });
  return (order || Date.parse(kernel.metadata.createdAt) - Date.parse(other.metadata.createdAt)) < 0;
}

/** @type {(signal: AbortSignal) => Source} The kernels; none if the user may not list them. */
export function pollKernels(signal) {
  return can("kernel:read") ? pollList(signal, "kernels") : new Source([]);
}

/** @type {(vm: object, kernels?: Source) => HTMLElement | undefined} */
export function oldKernelBadge(vm, kernels) {
  const ready = kernels?.value?.filter(({ status }) => status.state === "ready") ?? [];
  const defaults = ready.filter(({ spec }) => spec.isDefault);
  const standard = defaults.find(({ metadata }) => metadata.tenant === vm.metadata.tenant) ?? defaults[0];
  const own = ready.find(({ metadata }) => metadata.id === vm.spec.kernelID);
  if (!own || !standard || !isOlder(own, standard)) return undefined;
  const title = `${own.metadata.name} is older than the default kernel, ${standard.metadata.name}`;
  return h("span", { title }, " ", badge("oldKernel", "warn"));
}
