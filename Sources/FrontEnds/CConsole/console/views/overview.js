// The first page: workloads, capacity, quorum, problems and recent events.

import { get, list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalize, plural } from "../lib/format.js";
import { Source, poll, region } from "../lib/live.js";
import { pollNames } from "../lib/names.js";
import { href } from "../lib/router.js";
import { ALL_TENANTS, can, mayShowAllTenants, session, showsAllTenants } from "../lib/session.js";
import { allVMs, pollNodes, vms, watchEvents } from "../lib/stores.js";
import { listShown, perTenant } from "../lib/tenants.js";
import { actionButtons } from "../ui/actions.js";
import { pageHeader } from "../ui/page.js";
import { table } from "../ui/table.js";
import { badge, card, empty, link, loaded, resourceLink } from "../ui/widgets.js";
import { eventTable } from "./events.js";
import { capacityMeters, isReady, nodeColumns } from "./nodes.js";
import { pollTenant, quotaMeters } from "./quotas.js";
import { createVM } from "./vm-create.js";
import { vmProblem, vmState } from "./vm-state.js";

const MOST_ROWS = 8;
/** How long a failed task counts as a problem, in milliseconds. */
const FAILURE_AGE = 86_400_000;

const sum = (items, amount) => items.reduce((total, item) => total + (amount(item) ?? 0), 0);

function tile(title, target, value, detail, tone, query) {
  return h("a.tile", { key: title, href: href(target, query), class: tone },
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

function tenantsTile(tenants) {
  const total = plural(sum(tenants, ({ status }) => status.usage.vms), "VM");
  return tile("All tenants", "/", total, `in ${plural(tenants.length, "tenant")}`, undefined, { tenant: ALL_TENANTS });
}

function tiles({ nodes, cluster, tasks, tenants }) {
  const scope = showsAllTenants() ? "all tenants" : "this tenant";
  const taskCount = (state) => `${sum(tasks.value, (counts) => counts[state])} ${state}`;
  const running = allVMs().filter((vm) => vm.status.phase === "running").length;
  const ready = nodes.value?.filter(isReady).length;
  const cordoned = nodes.value?.filter((node) => node.spec.cordoned).length;
  return h("div.tiles",
    vms.isComplete && tile("VMs", "/vms", `${running} running`, `${vms.value.size} in ${scope}`),
    tasks.value && tile("Tasks", "/tasks", taskCount("running"), taskCount("queued")),
    tenants.value?.length > 1 && tenantsTile(tenants.value),
    nodes.value?.length > 0 && tile("Nodes", "/nodes", `${ready} of ${nodes.value.length} ready`,
      `${cordoned} cordoned`, ready < nodes.value.length && "bad"),
    quorumTile(cluster));
}

async function loadFailedTasks(signal) {
  const endOf = (task) => Date.parse(task.status.endedAt);
  return (await listShown("tasks", {}, signal))
    .filter((task) => task.status.phase === "failed" && Date.now() - endOf(task) < FAILURE_AGE)
    .sort((a, b) => endOf(b) - endOf(a));
}

function findProblems({ nodes, cluster, failedTasks }) {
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
  const ofVMs = allVMs().filter(vmProblem).map((item) => ({ kind: "vm", item, text: vmProblem(item) }));
  const ofTasks = (failedTasks.value ?? []).map((item) => ({ kind: "task", item, text: item.status.message ?? "" }));
  return [...ofCluster, ...ofNodes, ...ofVMs, ...ofTasks];
}

function workloadTitle(kind, item) {
  const { name, tenant } = item.metadata;
  return [
    h("strong", resourceLink(kind, name, item)),
    badge(kind === "vm" ? vmState(item) : "taskFailed"),
    showsAllTenants() && h("span.muted", tenant),
  ];
}

function problemsCard(sources) {
  const problems = findProblems(sources);
  const row = ({ kind, item, subject, state, text }) => h("li",
    h("div.title", item ? workloadTitle(kind, item) : [h("strong", subject), state]),
    h("div.muted.clamp", capitalize(text)));
  if (problems.length === 0) {
    const isKnown = sources.nodes.value && (vms.isComplete || !can("vm:read"))
      && (sources.failedTasks.value || !can("task:read"));
    return card("Problems", isKnown ? empty("No problems", "Failed VMs, failed tasks and unhealthy nodes appear here.")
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
  const names = pollNames(signal);
  return region(signal, [events, names], () => card("Recent events",
    eventTable(events, names, MOST_ROWS, "Nothing has happened in the last hour."),
    h("p", link("/events", "All events"))));
}

/** @type {import("../lib/router.js").View} */
export const overviewView = {
  path: "/",
  title: "Overview",
  needs: [],
  render(signal) {
    const pollIf = (isWanted, load, interval) => (isWanted ? poll(signal, load, () => interval) : new Source());
    const sources = {
      nodes: pollNodes(signal),
      cluster: pollIf(can("cluster:node:read"), () => get("cluster", {}, signal)),
      tasks: pollIf(can("task:read"), () => perTenant(signal, (tenant) => get("task-counts", { tenant }, signal))),
      failedTasks: pollIf(can("task:read"), () => loadFailedTasks(signal), 10_000),
      tenants: pollIf(mayShowAllTenants() && !showsAllTenants(), () => list("tenants", {}, signal), 10_000),
      tenant: can("tenant:read") && !can("cluster:node:read") ? pollTenant(signal) : new Source(),
    };
    return [
      showsAllTenants()
        ? pageHeader("Overview", "All tenants")
        : pageHeader("Overview", `Tenant ${session.tenant}`, actionButtons([createVM])),
      region(signal, [vms, ...Object.values(sources)], () => [
        tiles(sources),
        h("div.columns", problemsCard(sources), capacityCard(sources)),
        nodesCard(sources.nodes),
      ]),
      can("event:read") && eventsCard(signal),
    ];
  },
};
