// The list of services.

import { change, path, post, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { parseList, parsePairs } from "../lib/format.js";
import { names } from "../lib/stores.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { badge, chips, meter, resourceLink } from "../ui/widgets.js";
import { machineFields, parseMounts } from "./vm-create.js";

const TONES = { running: "good", stalled: "bad", "rolling-back": "warn" };
const MOST_LINKS = 6;
const UPDATE = ["service:change", "vm:create", "vm:use"];

const update = ({ metadata }, body) => change(path`services/${metadata.id}`, body, tenantOf(metadata));

const create = {
  label: "Create service",
  style: "primary",
  needs: ["service:create", "vm:create"],
  run: () => ask({
    title: "Create a service",
    fields: [
      { name: "name", label: "Name", required: true, isHalf: true },
      ...machineFields({ placeholder: "the image's entrypoint" }).filter(({ name }) => name !== "name"),
      { name: "replicas", label: "Replicas", type: "number", min: 0, value: 1, required: true, isHalf: true },
      {
        name: "readyProbe",
        label: "Ready on TCP port",
        type: "number",
        min: 1,
        placeholder: "no check",
        isHalf: true,
      },
      { name: "clusterPorts", label: "Cluster ports", placeholder: "0.0.0.0:80:80", parse: parseList, isHalf: true },
      { name: "volumes", label: "Volumes", placeholder: "data:/var/lib/data", parse: parseMounts, isHalf: true },
    ],
    submit: "Create",
    run: ({ name, replicas, readyProbe, ...vm }) =>
      post("services", { name, settings: { replicas }, vm: { ...vm, readyProbe: readyProbe && { tcp: { port: readyProbe } } } }),
  }),
};

const actions = [
  {
    label: "Scale",
    needs: UPDATE,
    run: (service) => ask({
      title: `Scale ${service.metadata.name}`,
      fields: [
        { name: "replicas", label: "Replicas", type: "number", min: 0, required: true, value: service.spec.replicas },
      ],
      submit: "Scale",
      run: (settings) => update(service, { settings }),
    }),
  },
  {
    label: "Update",
    needs: UPDATE,
    run: (service) => ask({
      title: `Update ${service.metadata.name}`,
      text: "Replicas are replaced one at a time. One with a volume or a host port stops before its successor starts.",
      fields: [
        {
          name: "image",
          label: "Image",
          placeholder: `keep ${service.spec.current.machine.image}`,
          hint: "A name that you enter is resolved again.",
          suggestions: names("images", "image:read"),
        },
        { name: "environment", label: "Set variables", type: "lines", placeholder: "KEY=VALUE, one per line", parse: parsePairs },
      ],
      submit: "Update",
      run: ({ image, environment }) => update(service, { image, change: { environment } }),
    }),
  },
  {
    label: "Roll back",
    needs: ["service:change", "vm:create"],
    when: ({ spec }) => Boolean(spec.previous),
    run: ({ metadata, spec }) => ask({
      title: `Roll back ${metadata.name}?`,
      text: `It returns to version ${spec.previous.number}, with the image ${spec.previous.machine.image}.`,
      submit: "Roll back",
      run: () => post(path`services/${metadata.id}/rollback`, {}, tenantOf(metadata)),
    }),
  },
  deleteAction("service", "Its replicas are deleted. Their volumes are kept."),
];

function state({ spec, status }) {
  return [
    badge(status.phase, TONES[status.phase] ?? "busy"),
    status.message && h("div", status.message),
    spec.failure && h("div.cell-error", spec.failure),
  ];
}

function replicas(service) {
  const all = service.status.replicas;
  const links = all.slice(0, MOST_LINKS).map(({ name }) => h("div", resourceLink("vm", name, service)));
  return [...links, all.length > MOST_LINKS && `${all.length - MOST_LINKS} more`];
}

/** @type {import("../lib/router.js").View} */
export const servicesView = {
  path: "/services",
  title: "Services",
  needs: ["service:read"],
  render: (signal) => listPage(signal, {
    title: "Services",
    summary: "Replicated VMs that are updated one at a time.",
    noun: ["service"],
    isPerTenant: true,
    sources: [pollList(signal, "services")],
    columns: () => [
      columns.name,
      { title: "State", class: "text", cell: state, sort: ({ status }) => status.phase },
      { title: "Ready", cell: ({ spec, status }) => meter("", status.ready, spec.replicas, String, false) },
      { title: "Image", class: "cut", cell: ({ spec }) => spec.current.machine.image },
      { title: "Version", class: "wide", cell: ({ spec }) => spec.current.number },
      { title: "Ports", class: "wide", cell: ({ spec }) => chips(spec.current.machine.clusterPorts) },
      { title: "Replicas", class: "wide", cell: replicas },
      columns.created,
    ],
    text: ({ spec, status }) => [spec.current.machine.image, status.phase],
    create: [create],
    actions,
    empty: [
      "No services yet",
      "A service keeps a number of equal VMs running.",
      "covey service create --name web --replicas 3 --ready http:80/ nginx",
    ],
  }),
};
