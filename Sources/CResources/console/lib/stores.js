// The data that several views share.

import { get, list, path } from "./api.js";
import { Source, follow, poll } from "./live.js";
import { can } from "./session.js";

/** The most events that a view retains. */
export const EVENT_LIMIT = 1000;

/** The tenant's VMs, as a map by ID. `isComplete` is false while it has only the first page. */
export const vms = Object.assign(new Source(), { isComplete: false });

/** @type {(signal: AbortSignal) => void} Keeps `vms` current. One watch serves all views. */
export function watchVMs(signal) {
  // The watch begins with every VM, which takes a while for thousands.
  get("vms", { pageSize: 50 }, signal).then(
    ({ items = [] }) => vms.isComplete || vms.set(new Map(items.map((vm) => [vm.metadata.id, vm]))),
    () => {}, // The watch reports the same failure.
  );
  let received;
  follow(signal, "watch/vms", {
    onOpen: () => (received = new Map()),
    onMessage({ id, changed, deleted, synced }) {
      if (changed) received.set(changed.metadata.id, changed);
      if (deleted) received.delete(id);
      if (synced) vms.isComplete = true;
      if (synced || vms.value === received) vms.set(received);
    },
    onError: (error) => vms.fail(error),
  });
}

/** @type {() => object[]} The VMs that are known so far. */
export function allVMs() {
  return [...(vms.value?.values() ?? [])];
}

/** @type {(signal: AbortSignal) => Source} The nodes; none if the user may not list them. */
export function pollNodes(signal) {
  return can("cluster:node:read") ? poll(signal, () => list("nodes", {}, signal)) : new Source([]);
}

/** @type {(nodes: Source, id?: string) => string | undefined} */
export function nodeName(nodes, id) {
  return nodes.value?.find((node) => node.metadata.id === id)?.metadata.name;
}

/** @type {(signal: AbortSignal, query?: object) => Source} The events that match a filter, as a map by ID. */
export function watchEvents(signal, query) {
  const source = new Source();
  const events = new Map();
  follow(signal, "watch/events", {
    query,
    onOpen: () => source.set(events),
    onMessage(event) {
      // A map keeps the order of insertion, so a repeated event becomes the newest.
      events.delete(event.metadata.id);
      events.set(event.metadata.id, event);
      if (events.size > EVENT_LIMIT) events.delete(events.keys().next().value);
      source.set(events);
    },
    onError: (error) => source.fail(error),
  });
  return source;
}

/**
 * Creates a function that returns the unfinished operations of resources. It lists all operations only when it meets a
 * new resource.
 * @returns {(targetIDs: string[], signal: AbortSignal) => Promise<Map<string, object>>} By the resource's ID.
 */
export function operationTracker() {
  const isActive = (operation) => ["pending", "running"].includes(operation.status.state);
  const known = new Map();
  return async (targetIDs, signal) => {
    if (!can("operation:read")) return new Map();
    if (targetIDs.some((id) => !known.has(id))) {
      for (const id of targetIDs) known.set(id, undefined);
      for (const operation of (await list("operations", {}, signal)).filter(isActive)) {
        known.set(operation.spec.targetID, operation.metadata.id);
      }
    }
    const ids = targetIDs.map((id) => known.get(id)).filter(Boolean);
    const operations = await Promise.all(ids.map((id) => get(path`operations/${id}`, {}, signal)));
    return new Map(operations.filter(isActive).map((operation) => [operation.spec.targetID, operation]));
  };
}

/** @type {(route: string, need: string) => Promise<string[]>} The names in a list, to suggest in a form. */
export async function names(route, need) {
  const items = can(need) ? await list(route) : [];
  return items.map((item) => item.metadata.name).sort();
}
