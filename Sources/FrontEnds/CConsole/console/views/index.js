// Every view, and the navigation.

import { auditView } from "./audit.js";
import { backupsView } from "./backups.js";
import { eventsView } from "./events.js";
import { imagesView } from "./images.js";
import { networksView } from "./networks.js";
import { nodeView, nodesView } from "./nodes.js";
import { overviewView } from "./overview.js";
import { poolsView } from "./pools.js";
import { quotasView } from "./quotas.js";
import { secretsView } from "./secrets.js";
import { servicesView } from "./services.js";
import { snapshotsView } from "./snapshots.js";
import { stacksView } from "./stacks.js";
import { taskFilesView } from "./task-files.js";
import { taskView } from "./task.js";
import { tasksView } from "./tasks.js";
import { tokensView } from "./tokens.js";
import { trashView } from "./trash.js";
import { vmView } from "./vm.js";
import { vmsView } from "./vms.js";
import { volumesView } from "./volumes.js";

/** @type {import("../ui/shell.js").Section[]} `key` follows `g` in the view's keyboard shortcut. */
export const sections = [
  {
    entries: [{ view: overviewView, key: "o", icon: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z" }],
  },
  {
    title: "Workloads",
    entries: [
      { view: vmsView, key: "v", icon: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9" },
      { view: servicesView, key: "r", icon: "M4 10h10v10H4zM7 7h10v10M10 4h10v10" },
      { view: stacksView, key: "c", icon: "M4 4h16v4H4zM4 10h16v4H4zM4 16h16v4H4z" },
      { view: tasksView, key: "t", icon: "M4 7l2 2 3-4M4 17l2 2 3-4M13 7h7M13 17h7" },
      { view: poolsView, key: "p", icon: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM17 14v6M14 17h6" },
    ],
  },
  {
    title: "Resources",
    entries: [
      { view: imagesView, key: "i", icon: "M12 4l9 5-9 5-9-5zM3 14.5l9 5 9-5" },
      { view: volumesView, key: "d", icon: "M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0" },
      { view: networksView, key: "w", icon: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4" },
      { view: snapshotsView, key: "s", icon: "M3 8h4l2-3h6l2 3h4v11H3zM9 13a3 3 0 1 0 6 0 3 3 0 1 0-6 0" },
      { view: backupsView, key: "b", icon: "M3 5h18v4H3zM5 9v10h14V9M10 13h4" },
      { view: secretsView, key: "y", icon: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3" },
      { view: trashView, key: "x", icon: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13" },
    ],
  },
  {
    title: "Cluster",
    entries: [
      { view: nodesView, key: "n", icon: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h1M7.5 17h1" },
      { view: eventsView, key: "e", icon: "M3 12h4l3-7 4 14 3-7h4" },
    ],
  },
  {
    title: "Access",
    entries: [
      { view: quotasView, key: "q", icon: "M5 19a9 9 0 1 1 14 0M12 14l4-5" },
      { view: tokensView, key: "k", icon: "M3 16a4 4 0 1 0 8 0 4 4 0 1 0-8 0M10 13l9-9M16 7l3 3" },
      { view: auditView, key: "a", icon: "M6 3h9l4 4v14H6zM10 11h5M10 16h5" },
    ],
  },
];

/** @type {import("../lib/router.js").View[]} */
export const views = [
  ...sections.flatMap((section) => section.entries.map((entry) => entry.view)),
  vmView,
  taskView,
  taskFilesView,
  nodeView,
];
