// The list of pools of pre-warmed VMs.

import { path, post, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { names } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { meter, resourceLink } from "../ui/widgets.js";
import { openNewVM } from "./vm-create.js";

const size = { name: "size", label: "Pre-warmed VMs", type: "number", min: 0, required: true };

const create = {
  label: "Create pool",
  style: "primary",
  needs: ["pool:create", "snapshot:use", "vm:create"],
  run: () => ask({
    title: "Create a pool",
    fields: [
      { name: "name", label: "Name", required: true },
      {
        name: "snapshot",
        label: "Snapshot",
        required: true,
        suggestions: names("snapshots", "snapshot:read"),
        isHalf: true,
      },
      { ...size, value: 2, isHalf: true },
    ],
    submit: "Create",
    run: (values) => post("pools", values),
  }),
};

const actions = [
  {
    label: "Take a VM",
    needs: ["pool:use", "vm:create"],
    run: ({ metadata }) => ask({
      title: `Take a VM from ${metadata.name}`,
      fields: [{ name: "newName", label: "Name of the VM", placeholder: "generated" }],
      submit: "Take",
      async run(values) {
        openNewVM((await post(path`pools/${metadata.id}/take`, values, tenantOf(metadata))).virtualMachine);
      },
    }),
  },
  {
    label: "Resize",
    needs: ["pool:change", "vm:create"],
    run: ({ metadata, spec }) => ask({
      title: `Resize ${metadata.name}`,
      fields: [{ ...size, value: spec.size }],
      submit: "Resize",
      run: (values) => post(path`pools/${metadata.id}/resize`, values, tenantOf(metadata)),
    }),
  },
  deleteAction("pool", "Its idle VMs are deleted. VMs that were taken from it keep running."),
];

function readiness({ spec, status }) {
  return [
    meter("", status.ready, spec.size, String, false),
    status.lastError && h("div.cell-error", status.lastError.message),
  ];
}

/** @type {import("../lib/router.js").View} */
export const poolsView = {
  path: "/pools",
  title: "Pools",
  needs: ["pool:read"],
  render: (signal) => listPage(signal, {
    title: "Pools",
    summary: "Pre-warmed VMs that are ready to be taken.",
    noun: ["pool"],
    isPerTenant: true,
    sources: [pollList(signal, "pools")],
    columns: () => [
      columns.name,
      { title: "Ready", cell: readiness },
      { title: "Snapshot", class: "wide", cell: (pool) => resourceLink("snapshot", pool.spec.snapshotName, pool) },
      { title: "Taken at once", class: "wide", cell: (pool) => pool.status.hits },
      { title: "Taken after a wait", class: "wide", cell: (pool) => pool.status.waits },
      columns.created,
    ],
    text: (pool) => [pool.spec.snapshotName],
    create: [create],
    actions,
    empty: ["No pools yet", "A pool keeps VMs restored from a snapshot, so that taking one needs no boot."],
  }),
};
