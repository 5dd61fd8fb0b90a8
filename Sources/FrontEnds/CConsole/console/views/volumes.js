// The list of volumes.

import { WAIT, path, post, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, exactSize, parseSize } from "../lib/format.js";
import { allVMs, names } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { code, resourceLink } from "../ui/widgets.js";

const size = { name: "sizeBytes", label: "Size", placeholder: "10G", parse: parseSize, required: true };

const create = {
  label: "Create volume",
  style: "primary",
  needs: ["volume:create"],
  run: () => ask({
    title: "Create a volume",
    fields: [
      { name: "name", label: "Name", required: true },
      { ...size, isHalf: true },
      { name: "format", label: "Format", options: ["ext4", "raw"], isHalf: true },
      {
        name: "node",
        label: "Node",
        placeholder: "the node that serves this page",
        suggestions: names("nodes", "cluster:node:read"),
        isAdvanced: true,
      },
    ],
    submit: "Create",
    run: (values) => post("volumes", values, WAIT),
  }),
};

const vmNames = (tenant) => allVMs().filter((vm) => vm.metadata.tenant === tenant).map((vm) => vm.metadata.name);

const actions = [
  {
    label: "Attach",
    needs: ["volume:use", "vm:change", "vm:use"],
    run: ({ metadata }) => ask({
      title: `Attach ${metadata.name}`,
      fields: [
        {
          name: "machine",
          label: "VM",
          required: true,
          suggestions: Promise.resolve(vmNames(metadata.tenant)),
          isHalf: true,
        },
        { name: "path", label: "Mount point", placeholder: "/data", required: true, isHalf: true },
        { name: "readOnly", label: "Read-only", type: "checkbox" },
      ],
      submit: "Attach",
      run: (values) => post(path`volumes/${metadata.id}/attach`, values, tenantOf(metadata)),
    }),
  },
  {
    label: "Detach",
    needs: ["volume:use", "vm:change", "vm:use"],
    when: (volume) => volume.spec.attachments.length > 0,
    run: ({ metadata, spec }) => ask({
      title: `Detach ${metadata.name}?`,
      text: "The VM loses access to the volume. The data is kept.",
      fields: [{ name: "machine", label: "VM", options: spec.attachments.map(({ machine, name }) => [machine, name]) }],
      submit: "Detach",
      isDestructive: true,
      run: (values) => post(path`volumes/${metadata.id}/detach`, values, tenantOf(metadata)),
    }),
  },
  {
    label: "Resize",
    needs: ["volume:change"],
    run: ({ metadata, spec }) => ask({
      title: `Resize ${metadata.name}`,
      fields: [{ ...size, value: exactSize(spec.size), hint: "A volume can only grow." }],
      submit: "Resize",
      run: (values) => post(path`volumes/${metadata.id}/resize`, values, tenantOf(metadata, WAIT)),
    }),
  },
  {
    label: "Protect",
    needs: ["volume:change"],
    when: ({ spec }) => !spec.protected,
    run: ({ metadata }) => post(path`volumes/${metadata.id}/protect`, {}, tenantOf(metadata)),
  },
  {
    label: "Remove protection",
    needs: ["volume:change", "volume:delete"],
    when: ({ spec }) => spec.protected,
    run: ({ metadata }) => post(path`volumes/${metadata.id}/protect`, { off: true }, tenantOf(metadata)),
  },
  deleteAction("volume", "It goes to the trash, unless it is anonymous.", { query: WAIT }),
];

function attachments(volume) {
  return volume.spec.attachments.map(({ name, path: mountPoint, readOnly }) =>
    h("div", resourceLink("vm", name, volume), " at ", code(mountPoint), readOnly && " (read-only)"));
}

/** @type {import("../lib/router.js").View} */
export const volumesView = {
  path: "/volumes",
  title: "Volumes",
  needs: ["volume:read"],
  render: (signal) => listPage(signal, {
    title: "Volumes",
    summary: "Disks that outlive the VMs that use them.",
    noun: ["volume"],
    isPerTenant: true,
    sources: [pollList(signal, "volumes")],
    columns: () => [
      columns.name,
      columns.state,
      { title: "Size", cell: (volume) => bytes(volume.spec.size), sort: (volume) => volume.spec.size },
      { title: "On disk", class: "wide", cell: (volume) => bytes(volume.status.allocated) },
      { title: "Format", class: "wide", cell: (volume) => volume.spec.format },
      { title: "Attached to", class: "wide text", cell: attachments },
      columns.created,
    ],
    text: (volume) => volume.spec.attachments.map((attachment) => attachment.name),
    create: [create],
    actions,
    empty: ["No volumes yet", "A volume keeps its data when a VM is deleted.", "covey volume create data --size 10G"],
  }),
};
