// The data that several views share.

import { get, list, path } from "./api.js";
import { Source, follow, poll, refresh } from "./live.js";
import { can, showsAllTenants } from "./session.js";
import { byID, listShown, perTenant } from "./tenants.js";

/** The most events that a view retains. */
export const EVENT_LIMIT = 1000;

/** An event may be stored after a newer one, so a poll reads this many milliseconds again. */
const EVENT_OVERLAP = 5000;

/** Each watch takes one of the browser's six connections. */
const MOST_OPERATION_WATCHES = 2;

/** The VMs of the tenants shown, as a map by ID. `isComplete` is false while it has only the first page. */
export const vms = Object.assign(new Source(), { isComplete: false });

function pollVMs(signal) {
  const polled = poll(signal, () => listShown("vms", {}, signal));
  polled.addEventListener("change", () => {
    if (polled.error) return vms.fail(polled.error);
    vms.isComplete = true;
    vms.set(byID(polled.value));
  }, { signal });
}

/** @type {(signal: AbortSignal) => void} Keeps `vms` current. One watch serves all views. */
export function watchVMs(signal) {
  if (showsAllTenants()) return pollVMs(signal);
  // The watch begins with every VM, which takes a while for thousands.
  get("vms", { pageSize: 50 }, signal).then(
    ({ items = [] }) => vms.isComplete || vms.set(byID(items)),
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

function pollEvents(signal, query) {
  const seenAt = (event) => Date.parse(event.lastSeen);
  const cursors = new Map();
  let events = new Map();
  return poll(signal, async () => {
    await perTenant(signal, async (tenant) => {
      const added = await list("events", { ...query, ...cursors.get(tenant), tenant }, signal);
      if (added.length === 0) return;
      cursors.set(tenant, { "filter.since": new Date(seenAt(added.at(-1)) - EVENT_OVERLAP).toISOString() });
      const merged = [...byID([...events.values(), ...added]).values()];
      events = byID(merged.sort((a, b) => seenAt(a) - seenAt(b)).slice(-EVENT_LIMIT));
    });
    return events;
  });
}

/** @type {(signal: AbortSignal, query?: object) => Source} The events that match a filter, as a map by ID. */
export function watchEvents(signal, query) {
  if (showsAllTenants()) return pollEvents(signal, query);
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
 * Follows the unfinished operations of resources. Only a watch reports an operation's progress.
 * @param {AbortSignal} signal
 * @returns {Source & {track: (targetIDs: string[]) => Promise<void>}} The operations, as a map by the resource's ID.
 */
export function watchOperations(signal) {
  const source = new Source(new Map());
  const tracked = new Set();
  let watches = 0;

  async function watch({ metadata, spec }) {
    watches += 1;
    await follow(signal, path`watch/operations/${metadata.id}`, {
      onMessage: (operation) => source.set(source.value.set(spec.targetID, operation)),
      onError: () => {}, // The resource's state is shown without its progress.
      onEnd: refresh,
    });
    watches -= 1;
    source.value.delete(spec.targetID);
  }

  async function track(targetIDs) {
    const added = targetIDs.filter((id) => !tracked.has(id)).slice(0, MOST_OPERATION_WATCHES - watches);
    if (added.length === 0 || !can("operation:read") || showsAllTenants()) return;
    const operations = await list("operations", {}, signal);
    for (const id of added) {
      tracked.add(id);
      const operation = operations.findLast(({ spec, status }) => spec.targetID === id && !status.finishedAt);
      if (operation) watch(operation);
    }
  }
  return Object.assign(source, { track });
}

/** @type {(route: string, need: string) => Promise<string[]>} The names in a list, to suggest in a form. */
export async function names(route, need) {
  const items = can(need) ? await list(route) : [];
  return items.map((item) => item.metadata.name).sort();
}
