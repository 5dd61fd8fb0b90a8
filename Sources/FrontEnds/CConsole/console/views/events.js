// The events of the last 24 hours.

import { h } from "../lib/dom.js";
import { words } from "../lib/format.js";
import { pollNames } from "../lib/names.js";
import { EVENT_LIMIT, vms, watchEvents } from "../lib/stores.js";
import { listPage, withTenant } from "../ui/page.js";
import { table } from "../ui/table.js";
import { badge, empty, loaded, resourceLink, time } from "../ui/widgets.js";

function resource(event) {
  const { target: { kind, name }, targetID } = event;
  const isDeleted = kind === "vm" && vms.isComplete && !vms.value.has(targetID);
  return [h("span.muted", `${kind} `), isDeleted ? name : resourceLink(kind, name, event)];
}

const eventColumns = (names) => [
  { title: "Time", cell: (event) => time(event.lastSeen), sort: (event) => Date.parse(event.lastSeen) },
  {
    title: "Resource",
    cell: resource,
    sort: (event) => event.target.name,
  },
  { title: "Event", cell: (event) => badge(event.reason), sort: (event) => event.reason },
  {
    title: "Message",
    class: "text below",
    cell: ({ message, count }) =>
      h("div.clamp", { title: names.insert(message) }, names.insert(message), count > 1 && ` (${count} times)`),
  },
];

/**
 * The newest events of a watch.
 * @param {import("../lib/live.js").Source} events
 * @param {ReturnType<typeof pollNames>} names
 * @param {number} count
 * @param {string} explanation Shown if there are none.
 * @returns {import("../lib/dom.js").Content}
 */
export function eventTable(events, names, count, explanation) {
  return loaded(events, (byID) => {
    const items = [...byID.values()].sort((a, b) => Date.parse(a.lastSeen) - Date.parse(b.lastSeen));
    if (items.length === 0) return empty("No events", explanation);
    return table({ columns: withTenant(eventColumns(names)), items: items.slice(-count).reverse() });
  });
}

/** @type {import("../lib/router.js").View} */
export const eventsView = {
  path: "/events",
  title: "Events",
  needs: ["event:read"],
  render(signal) {
    const events = watchEvents(signal);
    const names = pollNames(signal);
    return listPage(signal, {
      title: "Events",
      summary: "What has happened in the last 24 hours.",
      noun: ["event"],
      isPerTenant: true,
      sources: [events, vms, names],
      items: (byID) => [...byID.values()],
      columns: () => eventColumns(names),
      order: "-Time",
      text: (event) => [event.target.kind, event.target.name, words(event.reason), names.insert(event.message)],
      note: () => events.value.size >= EVENT_LIMIT && "Only the newest events are loaded. covey events prints all.",
      empty: ["No events", "Events appear here when VMs start, stop, move or fail."],
    });
  },
};
