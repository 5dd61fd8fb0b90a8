// The first page: workloads, capacity, quorum, problems and recent events.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalize, plural } from "../lib/format.js";
import { Source, poll, region } from "../lib/live.js";
import { href } from "../lib/router.js";
import { can, session } from "../lib/session.js";
import { allVMs, pollNodes, vms, watchEvents } from "../lib/stores.js";
import { actionButtons } from "../ui/actions.js";
import { pageHeader } from "../ui/page.js";
import { table } from "../ui/table.js";
import { badge, card, empty, link, loaded, resourceLink } from "../ui/widgets.js";
import { eventTable } from "./events.js";
import { capacityMeters, isReady, nodeColumns } from "./nodes.js";
import { quotaMeters, pollTenant } from "./quotas.js";
import { createVM } from "./vm-create.js";
import { vmProblem, vmState } from "./vm-state.js";

const MOST_ROWS = 8;

function tile(title, target, value, detail, tone) {
  return h("a.tile", { key: title, href: href(target), class: tone },
    h("span.muted", title), h("strong", value), h("span.muted", detail));
}

function quorumTile(cluster) {
  if (cluster.error) return tile("Quorum", "/nodes", "Unknown", "The cluster status is unavailable", "bad");
  if (!cluster.value) return undefined;
  const voters = cluster.value.nodes.filter((node) => node.status.voter);
  if (voters.length === 0) return tile("Quorum", "/nodes", capitalize(cluster.value.state), "No voters are needed");
  const present = voters.filter(isReady).length;
  const spare = present - (Math.floor(voters.length / 2) + 1);
  const detail = spare < 0 ? "The quorum is lost" : `Tolerates ${plural(spare, "failure")}`;
  const tone = spare < 0 ? "bad" : present < voters.length && "warn";
  return tile("Quorum", "/nodes", `${present} of ${plural(voters.length, "voter")}`, detail, tone);
}

function tiles({ nodes, cluster, tasks }) {
  const running = allVMs().filter((vm) => vm.status.phase === "running").length;
  const ready = nodes.value?.filter(isReady).length;
  const cordoned = nodes.value?.filter((node) => node.spec.cordoned).length;
  return h("div.tiles",
    vms.isComplete && tile("VMs", "/vms", `${running} running`, `${vms.value.size} in total`),
    tasks.value && tile("Tasks", "/tasks", `${tasks.value.running ?? 0} running`, `${tasks.value.queued ?? 0} queued`),
    nodes.value?.length > 0 && tile("Nodes", "/nodes", `${ready} of ${nodes.value.length} ready`,
      `${cordoned} cordoned`, ready < nodes.value.length && "bad"),
    quorumTile(cluster));
}

function findProblems({ nodes, cluster }) {
  const ofCluster = [cluster.error?.message, cluster.value?.lastError?.message, ...(cluster.value?.warnings ?? [])]
    .filter(Boolean)
    .map((text) => ({ subject: "Cluster", state: badge("warning", "warn"), text }));
  const ofNodes = (nodes.value ?? []).flatMap((node) => node.status.conditions
    // A host that cannot resolve VM names runs VMs all the same. The node's page shows it.
    .filter((condition) => condition.state !== "true" && condition.type !== "HostNames")
    .map((condition) => ({
      subject: resourceLink("node", node.metadata.name),
      state: condition.type === "Ready" ? badge("silent") : badge("warning", "warn"),
      text: condition.message,
    })));
  const ofVMs = allVMs().filter(vmProblem).map((vm) => ({ vm, text: vmProblem(vm) }));
  return [...ofCluster, ...ofNodes, ...ofVMs];
}

function problemsCard(sources) {
  const problems = findProblems(sources);
  const row = ({ vm, subject, state, text }) => h("li",
    h("div.title", h("strong", subject ?? resourceLink("vm", vm.metadata.name)), state ?? badge(vmState(vm))),
    h("div.muted.clamp", capitalize(text)));
  if (problems.length === 0) {
    const isKnown = sources.nodes.value && (vms.isComplete || !can("vm:read"));
    return card("Problems", isKnown ? empty("No problems", "Failed VMs and unhealthy nodes appear here.")
      : h("p.loading", "Loading…"));
  }
  return card("Problems", h("ul.rows", problems.slice(0, MOST_ROWS).map(row)),
    problems.length > MOST_ROWS && h("p.muted", `And ${problems.length - MOST_ROWS} more.`));
}

function capacityCard({ nodes, tenant }) {
  if (can("cluster:node:read")) {
    return card("Reserved capacity", loaded(nodes, (all) => capacityMeters(all.filter(isReady))));
  }
  return can("tenant:read") && card("Quota", loaded(tenant, (value) => quotaMeters(value, ["vms", "cpus", "memory"])));
}

function nodesCard(nodes) {
  return nodes.value?.length > 0 && card("Nodes",
    table({ columns: nodeColumns, items: nodes.value.slice(0, MOST_ROWS) }),
    nodes.value.length > MOST_ROWS && h("p", link("/nodes", `All ${nodes.value.length} nodes`)));
}

function eventsCard(signal) {
  const events = watchEvents(signal, { "filter.since": new Date(Date.now() - 3_600_000).toISOString() });
  return region(signal, [events], () => card("Recent events",
    eventTable(events, MOST_ROWS, "Nothing has happened in the last hour."), h("p", link("/events", "All events"))));
}

/** @type {import("../lib/router.js").View} */
export const overviewView = {
  path: "/",
  title: "Overview",
  needs: [],
  render(signal) {
    const pollIf = (need, route) => (can(need) ? poll(signal, () => get(route, {}, signal)) : new Source());
    const sources = {
      nodes: pollNodes(signal),
      cluster: pollIf("cluster:node:read", "cluster"),
      tasks: pollIf("task:read", "task-counts"),
      tenant: can("tenant:read") && !can("cluster:node:read") ? pollTenant(signal) : new Source(),
    };
    return [
      pageHeader("Overview", `Tenant ${session.tenant}`, actionButtons([createVM])),
      region(signal, [vms, ...Object.values(sources)], () => [
        tiles(sources),
        h("div.columns", problemsCard(sources), capacityCard(sources)),
        nodesCard(sources.nodes),
      ]),
      can("event:read") && eventsCard(signal),
    ];
  },
};
