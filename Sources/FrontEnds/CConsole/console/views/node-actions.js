// Cordoning and draining nodes.

import { change, path, stream } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { Source, refresh } from "../lib/live.js";
import { navigate } from "../lib/router.js";
import { ask } from "../ui/dialog.js";
import { table } from "../ui/table.js";
import { toast, toastError } from "../ui/toast.js";
import { badge, card, notice, problem } from "../ui/widgets.js";

/** The drains that this tab has started, by node name. They continue while the user looks at other views. */
export const drains = new Source(new Map());

const isDraining = (node) => drains.value.get(node.metadata.name)?.state === "running";

async function runDrain(name) {
  const drain = { state: "running", steps: new Map(), call: new AbortController() };
  const finished = new AbortController();
  drains.set(drains.value.set(name, drain));
  // The daemon stops draining when the call ends.
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal: finished.signal });
  try {
    const options = { method: "POST", body: {}, signal: drain.call.signal, onOpen: refresh };
    await stream(path`nodes/${name}/drain`, options, (step) => {
      drain.steps.set(stepKey(step), step);
      drains.notify();
    });
    drain.state = "finished";
  } catch (error) {
    drain.state = drain.call.signal.aborted ? "cancelled" : "failed";
    drain.error = error;
    if (drain.state === "failed" && location.pathname !== path`/nodes/${name}`) toastError(error);
  }
  finished.abort();
  drains.notify();
  refresh();
}

const stepKey = (step) => `${step.kind ?? "vm"}/${step.tenant}/${step.vm}`;

function drainOutcome({ state, steps, error }) {
  const moved = [...steps.values()].filter((step) => step.moved).length;
  const stayed = [...steps.values()].filter((step) => step.error).length;
  const summary = `${plural(moved, "resource")} moved.`;
  if (state === "failed") return problem(error);
  if (state === "running") return notice("busy", "Draining…", `${summary} Keep this tab open until it has finished.`);
  if (state === "cancelled") return notice("warn", "The drain was stopped", `${summary} A move in progress finishes.`);
  if (stayed > 0) return notice("warn", `${plural(stayed, "resource")} could not be moved`, summary);
  return notice("good", "The node is drained", `${summary} The node stays cordoned until you uncordon it.`);
}

/** @type {(name: string) => import("../lib/dom.js").Content} The progress of a node's drain, if there is one. */
export function drainCard(name) {
  const drain = drains.value.get(name);
  if (!drain) return undefined;
  const columns = [
    { title: "Name", cell: (step) => h("strong", step.kind ? `${step.kind} ${step.vm}` : step.vm) },
    { title: "Tenant", class: "wide", cell: (step) => step.tenant },
    { title: "State", cell: (step) => badge(step.moved ? "moved" : step.error ? "stays" : "moving") },
    { title: "Detail", class: "text below", cell: (step) => step.error?.message ?? `to ${step.node}` },
  ];
  const items = [...drain.steps.values()].reverse().slice(0, 100);
  return card("Drain", drainOutcome(drain),
    items.length > 0 && table({ columns, items, key: stepKey }));
}

function cordonAction(label, cordoned, consequence) {
  return {
    label,
    needs: ["cluster:node:change"],
    when: (node) => Boolean(node.spec.cordoned) !== cordoned && !isDraining(node),
    async run({ metadata }) {
      await change(path`nodes/${metadata.id}`, { cordoned });
      if (!cordoned) drains.value.delete(metadata.name);
      toast(`${label}ed ${metadata.name}`, consequence);
    },
  };
}

/** @type {import("../ui/actions.js").Action[]} */
export const nodeActions = [
  cordonAction("Cordon", true, "It gets no new VMs."),
  cordonAction("Uncordon", false),
  {
    label: "Drain",
    style: "danger",
    needs: ["cluster:node:change", "cluster:vm:change"],
    when: (node) => !isDraining(node),
    run: ({ metadata: { name } }) => ask({
      title: `Drain node ${name}?`,
      text: "The node is cordoned, and the VMs of all tenants move to other nodes, one at a time. "
        + "A VM that cannot migrate live is paused or restarted.",
      submit: "Drain",
      isDestructive: true,
      run() {
        runDrain(name);
        navigate(path`/nodes/${name}`);
      },
    }),
  },
  {
    label: "Stop draining",
    needs: ["cluster:node:change"],
    when: isDraining,
    run: (node) => drains.value.get(node.metadata.name).call.abort(),
  },
];
