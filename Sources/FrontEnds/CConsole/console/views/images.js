// The list of images, with the progress of pulls and builds.

import { WAIT, post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { watchOperations } from "../lib/stores.js";
import { listShown } from "../lib/tenants.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { code, progress } from "../ui/widgets.js";

const isInProgress = (image) => ["pending", "building"].includes(image.status.state);

function origin({ spec: { source } }) {
  if (source.registry) return source.registry.pull.reference;
  if (source.debian) return `Debian ${source.debian.suite}`;
  if (source.catalog) return `catalog ${source.catalog.catalog}`;
  if (source.machine) return `VM ${source.machine.name}`;
  if (source.upload) return `file ${source.upload.name}`;
  return "built in";
}

const pull = {
  label: "Pull image",
  style: "primary",
  needs: ["image:create"],
  run: () => ask({
    title: "Pull an image",
    fields: [
      { name: "reference", label: "Reference", placeholder: "alpine:3.20", required: true },
      { name: "name", label: "Name", placeholder: "the short form of the reference", isAdvanced: true },
      { name: "user", label: "Registry user", isHalf: true, isAdvanced: true },
      { name: "password", label: "Password", type: "password", isHalf: true, isAdvanced: true },
      { name: "plainHttp", label: "Allow a registry without TLS", type: "checkbox", isAdvanced: true },
    ],
    submit: "Pull",
    async run({ user, password, ...values }) {
      const { operation, image } = await post("images", { ...values, credentials: user && { user, password } });
      if (!operation && !isInProgress(image)) toast(`Image ${image.metadata.name} is already here`);
    },
  }),
};

/** @type {import("../lib/router.js").View} */
export const imagesView = {
  path: "/images",
  title: "Images",
  needs: ["image:read"],
  render(signal) {
    const operations = watchOperations(signal);
    const images = poll(signal, async () => {
      const items = await listShown("images", {}, signal);
      await operations.track(items.filter(isInProgress).map((image) => image.metadata.id));
      return items;
    }, (items) => (items.some(isInProgress) ? 1500 : undefined));
    const state = (image) =>
      [columns.state.cell(image), isInProgress(image) && progress(operations.value.get(image.metadata.id))];
    return listPage(signal, {
      title: "Images",
      summary: "The root file systems that VMs boot from.",
      noun: ["image"],
      isPerTenant: true,
      sources: [images, operations],
      columns: () => [
        { ...columns.name, class: "wrap" },
        { ...columns.state, cell: state },
        { title: "Source", class: "wide text", cell: (image) => [origin(image), image.status.shared && " (shared)"] },
        {
          title: "On disk",
          class: "wide",
          cell: (image) => bytes(image.status.allocated),
          sort: (image) => image.status.allocated ?? 0,
        },
        {
          title: "Digest",
          class: "wide",
          cell: ({ status: { digest } }) => h("span", { title: digest }, code(digest?.split(":").at(-1).slice(0, 12))),
        },
        columns.created,
      ],
      text: (image) => [origin(image), image.status.state, image.status.digest],
      create: [pull],
      actions: [deleteAction("image", "To use it again, you have to pull or build it again.", { query: WAIT })],
      empty: ["No images yet", "Pull one from a container registry. busybox is built in.", "covey pull alpine"],
    });
  },
};
