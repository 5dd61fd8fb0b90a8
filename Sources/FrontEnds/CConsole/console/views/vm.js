// A VM's page and its tabs.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { Source, poll, rebuilding, region } from "../lib/live.js";
import { pollNames } from "../lib/names.js";
import { queryParameter, setQueryParameter } from "../lib/router.js";
import { can } from "../lib/session.js";
import { allVMs, vms, watchEvents } from "../lib/stores.js";
import { actionButtons } from "../ui/actions.js";
import { logPane } from "../ui/logs.js";
import { detailHeader, tabs } from "../ui/page.js";
import { table } from "../ui/table.js";
import { terminalPane } from "../ui/terminal.js";
import { badge, card, code, empty, link, loaded } from "../ui/widgets.js";
import { eventTable } from "./events.js";
import { snapshotsTab } from "./snapshots.js";
import { vmActions } from "./vm-actions.js";
import { connectionsTab } from "./vm-connections.js";
import { filesTab } from "./vm-files.js";
import { hasAgent, isReady, vmState } from "./vm-state.js";
import { summaryTab } from "./vm-summary.js";

// Each tab gets a signal and a function that returns the VM's present state.

function logsTab(signal, current) {
  const choice = new Source();
  vms.addEventListener("change", () => choice.notify(), { signal });
  const onchange = (event) => {
    setQueryParameter("source", event.target.value);
    choice.notify();
  };
  const isConsole = () => queryParameter("source") === "console";
  const hasRun = () => Boolean(current().status.startedAt ?? current().status.lastEnd);
  const key = () => [isConsole(), hasRun(), current().status.startedAt, isReady(current())].join();
  return [
    h("div.toolbar", h("select", { "aria-label": "Source", onchange },
      h("option", { value: "" }, "Main process"),
      h("option", { value: "console", selected: isConsole() }, "Serial console"))),
    rebuilding(signal, choice, key, (inner) => (hasRun()
      ? logPane(inner, path`vms/${current().metadata.id}/logs`, { tail: 2000, console: isConsole() },
        `${current().metadata.name}${isConsole() ? "-console" : ""}`)
      : h("div.card", empty("No output yet", "The VM has not started.")))),
  ];
}

function terminalTab(signal, current) {
  // An open terminal stays through a pause or a fork, and keeps its text when the VM stops.
  let isOpen = false;
  const key = () => (isOpen ||= hasAgent(current()));
  return rebuilding(signal, vms, key, (inner) => (isOpen
    ? terminalPane(inner, current().metadata.id)
    : h("div.card", empty("The VM is not running", "The terminal opens when the VM has started."))));
}

function publishedPorts(vm) {
  const { ports = [], clusterPorts = [] } = vm.spec;
  const rows = [...ports, ...clusterPorts].map((text) => {
    const [, host, guest, transport = "tcp"] = /^(.*):(\d+)(?:\/(\w+))?$/.exec(text);
    return { text, host: host.includes(":") ? host : `127.0.0.1:${host}`, guest, transport };
  });
  if (rows.length === 0) {
    return empty("No published ports", "A published port forwards a port of the node to the VM.");
  }
  return table({
    items: rows,
    key: (row) => row.text,
    columns: [
      { title: "On the node", cell: (row) => code(row.host) },
      { title: "In the VM", cell: (row) => code(row.guest) },
      { title: "Protocol", class: "text", cell: (row) => row.transport },
      { title: "Nodes", class: "text", cell: (row) => clusterPorts.includes(row.text) ? "all" : "its own" },
    ],
  });
}

function listeningPorts(ports) {
  if (ports.length === 0) return empty("No listening ports", "No process in the VM accepts connections.");
  return table({
    items: ports,
    key: (port) => [port.transport, port.address, port.port, port.pid].join(),
    columns: [
      { title: "Port", cell: (port) => code(String(port.port)) },
      { title: "Address", cell: (port) => code(port.address) },
      { title: "Protocol", cell: (port) => port.transport },
      { title: "Process", class: "text", cell: (port) => port.program && `${port.program} (${port.pid})` },
    ],
  });
}

function portsTab(signal, current) {
  const title = "Listening in the VM";
  return [
    region(signal, [vms], () => card("Published", publishedPorts(current()))),
    rebuilding(signal, vms, () => isReady(current()), (inner) => {
      if (!isReady(current())) return card(title, empty("The VM is not ready", "Only a running VM has open ports."));
      const ports = poll(inner, () => get(path`vms/${current().metadata.id}/ports`, {}, inner));
      return region(inner, [ports], () => card(title, loaded(ports, ({ items = [] }) => listeningPorts(items))));
    }),
  ];
}

function eventsTab(signal, current) {
  const events = watchEvents(signal, { "filter.vm": current().metadata.id });
  const names = pollNames(signal);
  return region(signal, [events, names], () =>
    h("div.card.flush", eventTable(events, names, 100, "Nothing has happened to this VM in the last 24 hours.")));
}

function jsonTab(signal, current) {
  return region(signal, [vms], () => h("pre.log", { tabindex: 0 }, JSON.stringify(current(), null, 2)));
}

const TABS = [
  { path: "", title: "Summary", needs: [], render: summaryTab },
  { path: "logs", title: "Logs", needs: ["vm:use"], render: logsTab },
  { path: "terminal", title: "Terminal", needs: ["vm:use"], render: terminalTab },
  { path: "files", title: "Files", needs: ["vm:use"], render: filesTab },
  { path: "ports", title: "Ports", needs: [], render: portsTab },
  { path: "connections", title: "Connections", needs: [], render: connectionsTab },
  { path: "snapshots", title: "Snapshots", needs: ["snapshot:read"], render: snapshotsTab },
  { path: "events", title: "Events", needs: ["event:read"], render: eventsTab },
  { path: "json", title: "JSON", needs: [], render: jsonTab },
];

function missing(name) {
  if (!vms.isComplete) return loaded({ error: vms.error });
  return h("div.card", empty(`There is no VM named ${name}`, "It may have been deleted.", link("/vms", "All VMs")));
}

/** @type {import("../lib/router.js").View} */
export const vmView = {
  path: "/vms/:name/:tab?",
  title: "VMs",
  needs: ["vm:read"],
  needsTenant: true,
  render(signal, { name, tab: tabPath = "" }) {
    const find = () => allVMs().find(({ metadata }) => metadata.name === name || metadata.id === name);
    const permitted = TABS.filter((tab) => can(...tab.needs));
    const tab = permitted.find((candidate) => candidate.path === tabPath);
    return [
      region(signal, [vms], () => {
        const vm = find();
        return detailHeader(["/vms", "VMs"], vm?.metadata.name ?? name, vm && badge(vmState(vm)),
          vm && actionButtons(vmActions, vm));
      }),
      rebuilding(signal, vms, () => find()?.metadata.id, (inner) => {
        let vm = find();
        if (!vm) return region(inner, [vms], () => missing(name));
        const current = () => (vm = vms.value.get(vm.metadata.id) ?? vm);
        const content = tab?.render(inner, current)
          ?? h("div.card", empty("This tab is not available", "It does not exist, or your role does not allow it."));
        return [tabs(path`/vms/${name}`, permitted, tab), content].flat();
      }),
    ];
  },
};
