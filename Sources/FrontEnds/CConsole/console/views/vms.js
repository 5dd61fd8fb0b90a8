// The list of VMs.

import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { allVMs, nodeName, pollNodes, vms } from "../lib/stores.js";
import { columns, listPage } from "../ui/page.js";
import { badge, chips, resourceLink } from "../ui/widgets.js";
import { vmActions } from "./vm-actions.js";
import { createVM } from "./vm-create.js";
import { oldKernelBadge, pollKernels } from "./vm-kernel.js";
import { vmProblem, vmState } from "./vm-state.js";

const MOST_PORTS = 2;

const portsOf = ({ spec }) => [...(spec.ports ?? []), ...(spec.clusterPorts ?? [])];

function portsCell(vm) {
  const ports = portsOf(vm);
  const more = ports.splice(MOST_PORTS).length;
  return chips(more > 0 ? [...ports, `${more} more`] : ports);
}

/**
 * @param {import("../lib/live.js").Source} [nodes] Adds a column for the node, if there are several.
 * @param {import("../lib/live.js").Source} [kernels] Marks the VMs with an old kernel.
 * @returns {(import("../ui/table.js").Column | false)[]}
 */
export function vmColumns(nodes, kernels) {
  const stateCell = (vm) => h("span", { title: vmProblem(vm) }, badge(vmState(vm)), oldKernelBadge(vm, kernels));
  const nodeOf = (vm) => nodeName(nodes, vm.status.node) ?? "";
  return [
    { ...columns.name, cell: (vm) => h("strong", resourceLink("vm", vm.metadata.name, vm)) },
    { title: "State", cell: stateCell, sort: vmState },
    { title: "Image", class: "cut", cell: (vm) => vm.spec.image, sort: (vm) => vm.spec.image },
    nodes?.value?.length > 1 &&
      { title: "Node", class: "wide", cell: (vm) => resourceLink("node", nodeOf(vm)), sort: nodeOf },
    { title: "vCPUs", class: "wide", cell: (vm) => vm.spec.cpus, sort: (vm) => vm.spec.cpus },
    { title: "Memory", class: "wide", cell: (vm) => bytes(vm.spec.memory), sort: (vm) => vm.spec.memory },
    { title: "Address", class: "wide", cell: (vm) => vm.status.addresses[0] },
    { title: "Ports", class: "wide", cell: portsCell },
    { title: "Labels", class: "wide text", cell: (vm) => chips(vm.metadata.labels) },
    columns.created,
  ];
}

/** @type {import("../lib/router.js").View} */
export const vmsView = {
  path: "/vms",
  title: "VMs",
  needs: ["vm:read"],
  render(signal) {
    const nodes = pollNodes(signal);
    const kernels = pollKernels(signal);
    return listPage(signal, {
      title: "VMs",
      summary: "MicroVMs, each with a kernel of its own.",
      noun: ["VM"],
      isPerTenant: true,
      sources: [vms, nodes, kernels],
      items: allVMs,
      columns: () => vmColumns(nodes, kernels),
      text: (vm) =>
        [vmState(vm), vm.spec.image, nodeName(nodes, vm.status.node), ...vm.status.addresses, ...portsOf(vm)],
      facet: {
        name: "state",
        all: "All states",
        options: ["running", "pending", "paused", "suspended", "stopped", "failed", "unknown"],
        of: vmState,
      },
      create: [createVM],
      actions: vmActions,
      note: () => !vms.isComplete && "Loading more VMs…",
      empty: ["No VMs yet", "A VM boots from an image, such as debian or busybox.", "covey run -d --name web debian"],
    });
  },
};
