// The list of networks.

import { change, path, post, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { can } from "../lib/session.js";
import { allVMs, vms } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { code } from "../ui/widgets.js";

const egress = {
  name: "egress",
  label: "Egress policy",
  placeholder: "open",
  hint: "open, closed, or rules such as *.debian.org:443,10.0.0.0/8",
};

const create = {
  label: "Create network",
  style: "primary",
  needs: ["network:create"],
  run: () => ask({
    title: "Create a network",
    fields: [
      { name: "name", label: "Name", required: true, isHalf: true },
      { name: "block", label: "IPv4 block", placeholder: "a free block", isHalf: true },
      egress,
      { name: "hasIPv6", label: "Add an IPv6 block", type: "checkbox" },
    ],
    submit: "Create",
    run: ({ hasIPv6, ...values }) => post("networks", { ...values, block6: hasIPv6 ? "auto" : undefined }),
  }),
};

const actions = [
  {
    label: "Change egress",
    needs: ["network:change"],
    run: ({ metadata, spec }) => ask({
      title: `Change the egress policy of ${metadata.name}`,
      fields: [{ ...egress, value: spec.egress, required: true }],
      submit: "Save",
      run: (values) => change(path`networks/${metadata.id}`, values, tenantOf(metadata)),
    }),
  },
  deleteAction("network", "Its address block becomes free for other networks."),
];

function name(network) {
  const problems = network.status.conditions.filter((condition) => condition.state !== "true");
  return [columns.name.cell(network), problems.map((condition) => h("div.cell-error", condition.message))];
}

function memberCount({ metadata }) {
  return allVMs().filter((vm) => vm.spec.networks?.some(({ networkID }) => networkID === metadata.id)).length;
}

/** @type {import("../lib/router.js").View} */
export const networksView = {
  path: "/networks",
  title: "Networks",
  needs: ["network:read"],
  render: (signal) => listPage(signal, {
    title: "Networks",
    summary: "VMs on the same network reach each other by name.",
    noun: ["network"],
    isPerTenant: true,
    sources: [pollList(signal, "networks"), vms],
    columns: () => [
      { ...columns.name, cell: name },
      { title: "IPv4", cell: ({ spec }) => code(spec.block) },
      { title: "IPv6", class: "wide", cell: ({ spec }) => code(spec.block6) },
      can("vm:read") && { title: "VMs", cell: memberCount },
      {
        title: "Access",
        class: "wide",
        cell: ({ spec }) => [spec.isolated ? "isolated" : "shared", spec.reachesHost && ", reaches the host"],
      },
      { title: "Egress", class: "wide text", cell: ({ spec }) => spec.egress },
      columns.created,
    ],
    text: ({ spec }) => [spec.block, spec.block6, spec.egress],
    create: [create],
    actions,
    empty: ["No networks yet", "The first VM creates the network default.", "covey network create backend"],
  }),
};
