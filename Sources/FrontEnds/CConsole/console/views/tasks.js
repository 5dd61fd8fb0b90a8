// The list of tasks, and what can be done to one.

import { path, post, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { commandLine, duration, parseDuration, parseList } from "../lib/format.js";
import { navigate } from "../lib/router.js";
import { ask, deleteAction } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { badge, code, resourceLink, time } from "../ui/widgets.js";
import { PULL_NOTICE, machineFields } from "./vm-create.js";

const PHASES = ["waiting", "queued", "running", "scheduled", "succeeded", "failed", "cancelled"];

/** @type {(task: object) => boolean} */
export function isFinished(task) {
  return ["succeeded", "failed", "cancelled"].includes(task.status.phase);
}

/** @type {(attempt?: object) => string | undefined} How long an attempt's command has run. */
export function runTime(attempt) {
  if (!attempt?.startedAt) return undefined;
  const end = attempt.endedAt ? Date.parse(attempt.endedAt) : Date.now();
  return duration(Math.max(end - Date.parse(attempt.startedAt), 0));
}

const submit = {
  label: "Submit task",
  style: "primary",
  needs: ["task:create", "vm:create"],
  run: () => ask({
    title: "Submit a task",
    fields: [
      ...machineFields({ required: true, placeholder: "make test", hint: "Quotes group words; no shell is involved." }),
      { name: "retries", label: "Retries", type: "number", min: 0, placeholder: "0", isHalf: true },
      { name: "timeout", label: "Timeout", placeholder: "none, or such as 10m", parse: parseDuration, isHalf: true },
      { name: "collect", label: "Collect", placeholder: "paths, such as /out", parse: parseList, isAdvanced: true },
      { name: "count", label: "Array size", type: "number", min: 1, isHalf: true, isAdvanced: true },
      {
        name: "schedule",
        label: "Schedule (cron, UTC)",
        placeholder: "0 3 * * *",
        parse: (cron) => ({ cron }),
        isHalf: true,
        isAdvanced: true,
      },
    ],
    submit: "Submit",
    busyText: PULL_NOTICE,
    async run({ retries, timeout, count, schedule, collect, ...vm }) {
      const task = await post("tasks", { vm, options: { retries, timeout, count, schedule, collect } });
      navigate(path`/tasks/${task.metadata.name}`);
    },
  }),
};

const cancel = ({ metadata }) => post(path`tasks/${metadata.id}/cancel`, {}, tenantOf(metadata));
const retry = ({ metadata }) => post(path`tasks/${metadata.id}/retry`, {}, tenantOf(metadata));

/** @type {import("../ui/actions.js").Action[]} */
export const taskActions = [
  {
    label: "Cancel",
    needs: ["task:change"],
    when: (task) => !isFinished(task),
    run: ({ metadata }) => ask({
      title: `Cancel task ${metadata.name}?`,
      text: "Its command is stopped, and it is not run again.",
      submit: "Cancel task",
      isDestructive: true,
      run: () => cancel({ metadata }),
    }),
    bulk: { run: cancel, warning: "Their commands are stopped, and they are not run again." },
  },
  {
    label: "Retry",
    needs: ["task:change", "vm:create"],
    when: (task) => ["failed", "cancelled"].includes(task.status.phase),
    run: retry,
    bulk: { run: retry },
  },
  deleteAction("task", "The task is stopped if it is running. Its logs and collected files are deleted for good.", {
    query: { force: true },
    done: ({ metadata }) => location.pathname === path`/tasks/${metadata.name}` && navigate("/tasks"),
  }),
];

/** The options of `listing` that all lists of tasks share. */
export const taskListing = {
  noun: ["task"],
  isPerTenant: true,
  columns: () => [
    { ...columns.name, cell: (task) => h("strong", resourceLink("task", task.metadata.name, task)) },
    { title: "State", cell: (task) => badge(task.status.phase), sort: (task) => task.status.phase },
    { title: "Command", class: "wide text", cell: (task) => h("div.clamp", code(commandLine(task.spec.program))) },
    { title: "Image", class: "wide cut", cell: (task) => task.spec.machine.image },
    { title: "Attempts", class: "wide", cell: (task) => task.status.attempts.at(-1)?.number },
    { title: "Run time", cell: (task) => runTime(task.status.attempts.at(-1)) },
    { title: "Next run", class: "wide", cell: (task) => time(task.status.nextRun) },
    columns.created,
  ],
  text: (task) => [task.status.phase, task.spec.machine.image, commandLine(task.spec.program)],
  facet: { name: "state", all: "All states", options: PHASES, of: (task) => task.status.phase },
  actions: taskActions,
};

/** @type {import("../lib/router.js").View} */
export const tasksView = {
  path: "/tasks",
  title: "Tasks",
  needs: ["task:read"],
  render: (signal) => listPage(signal, {
    ...taskListing,
    title: "Tasks",
    summary: "Queued commands, each in a VM of its own.",
    sources: [pollList(signal, "tasks")],
    order: "-Created",
    create: [submit],
    empty: ["No tasks yet", "A task runs a command to completion, with retries.", "covey task run debian uname -a"],
  }),
};
