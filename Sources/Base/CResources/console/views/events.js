// The events of the last 24 hours.

import { h } from "../lib/dom.js";
import { words } from "../lib/format.js";
import { EVENT_LIMIT, vms, watchEvents } from "../lib/stores.js";
import { listPage } from "../ui/page.js";
import { table } from "../ui/table.js";
import { badge, empty, loaded, resourceLink, time } from "../ui/widgets.js";

function resource({ target: { kind, name }, targetID }) {
  const isDeleted = kind === "vm" && vms.isComplete && !vms.value.has(targetID);
  return [h("span.muted", `${kind} `), isDeleted ? name : resourceLink(kind, name)];
}

const eventColumns = [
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
    cell: ({ message, count }) => h("div.clamp", { title: message }, message, count > 1 && ` (${count} times)`),
  },
];

/**
 * The newest events of a watch.
 * @param {import("../lib/live.js").Source} events
 * @param {number} count
 * @param {string} explanation Shown if there are none.
 * @returns {import("../lib/dom.js").Content}
 */
export function eventTable(events, count, explanation) {
  return loaded(events, (byID) => {
    const items = [...byID.values()].sort((a, b) => Date.parse(a.lastSeen) - Date.parse(b.lastSeen));
    if (items.length === 0) return empty("No events", explanation);
    return table({ columns: eventColumns, items: items.slice(-count).reverse() });
  });
}

/** @type {import("../lib/router.js").View} */
export const eventsView = {
  path: "/events",
  title: "Events",
  needs: ["event:read"],
  render(signal) {
    const events = watchEvents(signal);
    return listPage(signal, {
      title: "Events",
      summary: "What has happened in the last 24 hours.",
      noun: ["event"],
      sources: [events, vms],
      items: (byID) => [...byID.values()],
      columns: () => eventColumns,
      order: "-Time",
      text: (event) => [event.target.kind, event.target.name, words(event.reason), event.message],
      note: () => events.value.size >= EVENT_LIMIT && "Only the newest events are loaded. covey events prints all.",
      empty: ["No events", "Events appear here when VMs start, stop, move or fail."],
    });
  },
};
