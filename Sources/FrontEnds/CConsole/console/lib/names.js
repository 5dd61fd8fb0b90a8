// Replaces the IDs in the daemon's messages with names.

import { list } from "./api.js";
import { poll } from "./live.js";
import { can } from "./session.js";
import { vms } from "./stores.js";
import { byID, listShown } from "./tenants.js";

const ID = /\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g;

/**
 * @param {AbortSignal} signal
 * @param {string[]} [kinds] What to name beside nodes and VMs.
 * @returns {import("./live.js").Source & {insert: (text?: string) => string}} An unknown ID stays as it is.
 */
export function pollNames(signal, kinds = []) {
  const source = poll(signal, async () => {
    const lists = [can("cluster:node:read") ? await list("nodes", {}, signal) : []];
    for (const kind of kinds) {
      if (can(`${kind}:read`)) lists.push(await listShown(`${kind}s`, {}, signal));
    }
    return byID(lists.flat());
  }, () => 60_000);
  const nameOf = (id) => (source.value?.get(id) ?? vms.value?.get(id))?.metadata.name ?? id;
  return Object.assign(source, { insert: (text = "") => text.replace(ID, nameOf) });
}
