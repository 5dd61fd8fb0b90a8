// The first tab of a VM's page: why it is in its state, usage, settings, boot timeline and fork tree.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, capitalize, commandLine, duration, plural } from "../lib/format.js";
import { Source, poll, rebuilding, region } from "../lib/live.js";
import { can } from "../lib/session.js";
import { allVMs, nodeName, pollNodes, vms, watchOperations } from "../lib/stores.js";
import { pollSamples, usageCharts } from "../ui/chart.js";
import {
  badge, card, chips, code, empty, facts, loaded, notice, progress, resourceLink, time,
} from "../ui/widgets.js";
import { inPhase, isReady, isUnscheduled, notableConditions, vmProblem, vmReason, vmState } from "./vm-state.js";

/** The most copies of one VM that the fork tree shows. */
const MOST_COPIES = 20;

const isChanging = inPhase("pending", "scheduled", "preparing", "starting");

/** Polls what a VM that has not started is waiting for: a node, or its image. */
function pollObstacles(signal, current, operations) {
  return poll(signal, async () => {
    const vm = current();
    if (isUnscheduled(vm)) return get(path`vms/${vm.metadata.id}/placement`, {}, signal);
    if (!isChanging(vm) || !vm.spec.imageID || !can("image:read")) return {};
    const image = await get(path`images/${vm.spec.imageID}`, {}, signal);
    if (!["pending", "building"].includes(image.status.state)) return {};
    await operations.track([vm.spec.imageID]);
    return { image };
  }, () => 2000);
}

function explanation(vm, operation, { nodes = [], image } = {}) {
  const { lastError, restarts } = vm.status;
  const conditions = notableConditions(vm);
  if (isReady(vm) && conditions.length === 0) return undefined;
  const reason = image && isChanging(vm) ? `it is waiting for image ${image.metadata.name}` : vmReason(vm);
  const isWaiting = isUnscheduled(vm);
  const tone = inPhase("failed", "unknown")(vm) ? "bad" : vmProblem(vm) ? "warn" : isChanging(vm) ? "busy" : "plain";
  const verdicts = isWaiting ? nodes.map(({ node, reason: why }) => h("li", `${node}: ${why ?? "it fits"}`)) : [];
  return notice(tone, `${capitalize(vmState(vm))}: ${reason}`,
    isChanging(vm) && progress(operation),
    ...conditions.filter(({ type }) => type !== "Scheduled" || verdicts.length === 0)
      .map(({ type, state, message }) => `${type} is ${state}: ${message}`),
    verdicts.length > 0 && h("ul", verdicts),
    isWaiting && "It starts when a node can take it. Stop other VMs, or add, label or uncordon a node.",
    lastError && `Last error: ${[lastError.message, ...(lastError.causes ?? [])].join(": ")}`,
    lastError?.remedy && `Hint: ${lastError.remedy}`,
    restarts > 0 && `Restarted ${plural(restarts, "time")} by the policy ${vm.spec.restart}.`);
}

function usageCard(signal, current) {
  const hasUsage = () => inPhase("running", "paused")(current());
  return rebuilding(signal, vms, hasUsage, (inner) => {
    if (!hasUsage()) return [];
    const { id } = current().metadata;
    // The history has a sample every 30 seconds, and the stats have one of this moment.
    const history = pollSamples(inner, async (isFirst) => {
      const { samples = [] } = isFirst ? await get(path`vms/${id}/history`, {}, inner) : {};
      const { items = [] } = await get("stats", { names: id }, inner);
      return [...samples, ...items.map((item) => item.figures).filter(Boolean)];
    });
    return region(inner, [history], () => {
      const { cpus, memory } = current().status.shape ?? current().spec;
      return card("Usage", loaded(history, (samples) => usageCharts(samples, { cpus, memory, hasTraffic: true })));
    });
  });
}

function details(vm, nodes) {
  const { metadata, spec, status } = vm;
  const lines = (items, render) => items?.map((item) => h("div", render(item)));
  return card("Details", facts({
    Description: spec.description,
    Service: resourceLink("service", spec.service?.name),
    Image: resourceLink("image", spec.image),
    Command: code(commandLine(spec.program ?? spec.task?.program)),
    Size: [plural(spec.cpus, "vCPU"), `${bytes(spec.memory)} memory`, spec.disk && `${bytes(spec.disk)} disk`]
      .filter(Boolean).join(", "),
    Node: resourceLink("node", nodeName(nodes, status.node)),
    Driver: status.driver && [status.driver, status.accel].filter(Boolean).join(", "),
    Kernel: status.conditions.find(({ type }) => type === "SharedKernel")?.message,
    Addresses: lines(status.addresses, code),
    Networks: lines(spec.networks, ({ network }) => resourceLink("network", network)),
    Ports: chips(spec.ports),
    "Cluster ports": chips(spec.clusterPorts),
    Volumes: lines(spec.volumes, (mount) =>
      [resourceLink("volume", mount.volume), " at ", code(mount.path), mount.readOnly && " (read-only)"]),
    Labels: chips(metadata.labels),
    // Values may be secrets, so they are only on the JSON tab.
    Environment: chips(Object.keys({ ...spec.environment, ...spec.program?.environment }).sort()),
    "Restart policy": spec.restart,
    Protected: spec.protected && "It cannot be deleted",
    Replica: status.replica && ["Updated ", time(status.replica.takenAt)],
    "Backed up": time(status.backup?.takenAt),
    Created: time(metadata.createdAt),
    Started: time(status.startedAt),
    Expires: time(spec.expiresAt),
    ID: code(metadata.id),
  }));
}

function timeline(stages) {
  if (stages.length === 0) return card("Boot timeline", empty("Not started yet", "The stages of a start appear here."));
  const total = stages.reduce((sum, stage) => sum + stage.milliseconds, 0);
  const percent = (milliseconds) => `${(100 * milliseconds) / Math.max(total, 1)}%`;
  let elapsed = 0;
  const row = ({ stage, milliseconds }) => {
    const style = { marginLeft: percent(elapsed), width: percent(milliseconds) };
    elapsed += milliseconds;
    return [h("span", stage), h("div.bar", h("div", { style })), h("span.muted", duration(milliseconds))];
  };
  return card("Boot timeline",
    h("div.timeline", stages.map(row), h("strong", "Total"), h("span"), h("strong", duration(total))));
}

function forkTree(vm) {
  // A VM that was reverted to its own snapshot has itself as its origin.
  const parentID = ({ metadata, spec }) => (spec.origin?.machine === metadata.id ? undefined : spec.origin?.machine);
  const copies = Map.groupBy(allVMs(), parentID);
  const ancestors = new Set([vm]);
  let root = vm;
  while (vms.value.has(parentID(root)) && !ancestors.has(vms.value.get(parentID(root)))) {
    root = vms.value.get(parentID(root));
    ancestors.add(root);
  }

  const list = (members) => {
    const shown = members.filter((member, index) => index < MOST_COPIES || ancestors.has(member));
    return h("ul", shown.map(branch),
      shown.length < members.length && h("li.muted", `${members.length - shown.length} more`));
  };
  const branch = (member) => {
    const { id, name } = member.metadata;
    const children = (copies.get(id) ?? []).filter((child) => child !== root);
    return h("li", { key: id },
      h("div.title", member === vm ? h("strong", name) : resourceLink("vm", name), badge(vmState(member))),
      children.length > 0 && list(children));
  };

  if (!parentID(vm) && !copies.has(vm.metadata.id)) {
    return card("Fork tree", empty("No forks", "A fork is a running copy of this VM that shares its memory."));
  }
  const tree = parentID(root) && !vms.value.has(parentID(root))
    ? h("ul", h("li", h("div.title.muted", `${root.spec.origin.name} (deleted)`), list(copies.get(parentID(root)))))
    : list([root]);
  const { forked } = vm.status;
  const downtime = forked?.copies.length > 0 && forked.stoodStillMilliseconds;
  return card("Fork tree", h("div.tree", tree),
    downtime > 0 && h("p.muted", `The last fork paused this VM for ${duration(downtime)}.`),
    forked?.error && notice("bad", "The last fork failed", forked.error.message));
}

/**
 * @param {AbortSignal} signal
 * @param {() => object} current Returns the VM's present state.
 * @returns {HTMLElement[]}
 */
export function summaryTab(signal, current) {
  const nodes = pollNodes(signal);
  const isWaiting = () => isChanging(current()) || isUnscheduled(current());
  return [
    rebuilding(signal, vms, isWaiting, (inner) => {
      const operations = watchOperations(inner);
      const obstacles = isWaiting() ? pollObstacles(inner, current, operations) : new Source();
      return region(inner, [vms, obstacles, operations], () =>
        explanation(current(), operations.value.get(current().spec.imageID), obstacles.value));
    }),
    usageCard(signal, current),
    region(signal, [vms, nodes], () => h("div.columns",
      details(current(), nodes),
      h("div.stack", timeline(current().status.timeline), forkTree(current())))),
  ];
}
