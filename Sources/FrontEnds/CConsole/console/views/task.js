// A task's page: its attempts and their logs, or the children of an array or a schedule.

import { get, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, capitalize, commandLine, duration, plural } from "../lib/format.js";
import { poll, rebuilding, region } from "../lib/live.js";
import { queryParameter, setQueryParameter } from "../lib/router.js";
import { can } from "../lib/session.js";
import { actionButtons } from "../ui/actions.js";
import { logPane } from "../ui/logs.js";
import { detailHeader, listing, pollList } from "../ui/page.js";
import { table } from "../ui/table.js";
import { badge, card, chips, code, empty, facts, link, loaded, notice, resourceLink, time } from "../ui/widgets.js";
import { collectedCard } from "./task-files.js";
import { isFinished, runTime, taskActions, taskListing } from "./tasks.js";

const hasChildren = ({ spec }) => Boolean(spec.options.count ?? spec.options.schedule);

/** The attempt whose log and files are shown: the one in the URL, or else the newest that has started. */
function shownAttempt(task) {
  const started = task.status.attempts.filter((attempt) => attempt.startedAt);
  return started.find((attempt) => String(attempt.number) === queryParameter("attempt")) ?? started.at(-1);
}

function details({ metadata, spec, status }) {
  const { options, machine } = spec;
  const { children } = status;
  return card("Details", facts({
    Command: code(commandLine(spec.program)),
    Image: resourceLink("image", machine.image),
    Size: `${plural(machine.cpus, "vCPU")}, ${bytes(machine.memory)} memory`,
    Retries: options.retries,
    Timeout: options.timeoutMilliseconds && duration(options.timeoutMilliseconds),
    Array: options.count && plural(options.count, "task"),
    Schedule: options.schedule && [code(options.schedule.cron), ` ${options.schedule.timeZone}`],
    "Next run": time(status.nextRun),
    Children: children && `${children.created} created, ${children.succeeded} succeeded, ${children.failed} failed`,
    Labels: chips(metadata.labels),
    Created: time(metadata.createdAt),
    Ended: time(status.endedAt),
    ID: code(metadata.id),
  }));
}

function attempts(task, choose) {
  const items = task.status.attempts.toReversed();
  if (items.length === 0) return card("Attempts", empty("No attempts", "The task has not been given a VM."));
  const state = (attempt) => attempt.result?.outcome ?? (attempt.startedAt ? "running" : "starting");
  const logButton = (attempt) => attempt.startedAt && h("button.small", {
    type: "button",
    "aria-pressed": String(attempt === shownAttempt(task)),
    "aria-label": `Log of attempt ${attempt.number}`,
    onclick: () => choose(attempt),
  }, "Log");
  return card("Attempts", table({
    items,
    key: (attempt) => String(attempt.number),
    columns: [
      { title: "#", cell: (attempt) => attempt.number },
      { title: "Result", cell: (attempt) => badge(state(attempt)) },
      { title: "Exit code", cell: (attempt) => attempt.result?.exitCode },
      { title: "Node", class: "wide", cell: (attempt) => resourceLink("node", attempt.nodeName) },
      { title: "Started", class: "wide", cell: (attempt) => time(attempt.startedAt) },
      { title: "Run time", class: "wide", cell: runTime },
      { title: "Message", class: "wide text", cell: (attempt) => attempt.result?.message },
      can("task:use") && { title: "Log", cell: logButton },
    ],
  }));
}

function output(signal, task) {
  if (hasChildren(task)) {
    return [h("h2", "Children"), ...listing(signal, {
      ...taskListing,
      sources: [pollList(signal, "tasks", { parent: task.metadata.id })],
      empty: () => empty("No children yet", "Each run appears here as a task of its own."),
    })];
  }
  const attempt = shownAttempt(task)?.number;
  if (!attempt || !can("task:use")) return [];
  const log = logPane(signal, path`tasks/${task.metadata.id}/logs`, { attempt }, `${task.metadata.name}-${attempt}`);
  return [h("h2", `Log of attempt ${attempt}`), log];
}

/** @type {import("../lib/router.js").View} */
export const taskView = {
  path: "/tasks/:name",
  title: "Tasks",
  needs: ["task:read"],
  needsTenant: true,
  render(signal, { name }) {
    const load = () => get(path`tasks/${name}`, {}, signal)
      .catch((error) => (error.status === 404 ? null : Promise.reject(error)));
    const source = poll(signal, load, (task) => (task && !isFinished(task) ? 1000 : 10_000));
    const choose = (attempt) => {
      setQueryParameter("attempt", String(attempt.number));
      source.notify();
    };
    const body = (task) => {
      if (!task) {
        const back = link("/tasks", "All tasks");
        return h("div.card", empty(`There is no task named ${name}`, "It may have been deleted or expired.", back));
      }
      const { phase, message } = task.status;
      return [
        message && notice(phase === "failed" ? "bad" : "plain", capitalize(message)),
        details(task),
        !hasChildren(task) && attempts(task, choose),
        collectedCard(task, shownAttempt(task)),
      ];
    };
    const outputKey = () => source.value && `${source.value.metadata.id} ${shownAttempt(source.value)?.number}`;
    return [
      region(signal, [source], () => {
        const task = source.value;
        return [
          detailHeader(["/tasks", "Tasks"], name, task && badge(task.status.phase),
            task && actionButtons(taskActions, task)),
          loaded(source, body),
        ];
      }),
      rebuilding(signal, source, outputKey, (inner) => (source.value ? output(inner, source.value) : [])),
    ];
  },
};
