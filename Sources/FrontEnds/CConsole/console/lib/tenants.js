// Reads from all tenants at once. A route serves one tenant, and a watch for each would take too many connections.

import { list } from "./api.js";
import { createQueue } from "./queue.js";
import { session, showsAllTenants } from "./session.js";

const enqueue = createQueue();

/** @type {(signal: AbortSignal, load: (tenant: string) => Promise<any>) => Promise<any[]>} Loads for each one shown. */
export async function perTenant(signal, load) {
  if (!showsAllTenants()) return [await load(session.tenant)];
  const tenants = await enqueue(() => list("tenants", {}, signal), signal);
  const round = new AbortController();
  const either = AbortSignal.any([signal, round.signal]);
  const skipDeleted = (error) => (error.status === 404 ? undefined : Promise.reject(error));
  try {
    const loads = tenants.map(({ metadata }) => enqueue(() => load(metadata.name), either).catch(skipDeleted));
    return (await Promise.all(loads)).filter(Boolean);
  } finally {
    round.abort();
  }
}

/** @type {(route: string, query: object, signal: AbortSignal) => Promise<any[]>} A list of the tenants shown. */
export async function listShown(route, query, signal) {
  const lists = await perTenant(signal, (tenant) => list(route, { ...query, tenant }, signal));
  // A shared image is in every tenant's list.
  return [...byID(lists.flat()).values()];
}

/** @type {(items: object[]) => Map<string, object>} */
export function byID(items) {
  return new Map(items.map((item) => [item.metadata.id, item]));
}
