// Small elements that all views use.

import { path, tenantOf } from "../lib/api.js";
import { h, svg } from "../lib/dom.js";
import { bytes, capitalize, pairs, relativeTime, words } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can } from "../lib/session.js";

/** @typedef {import("../lib/dom.js").Content} Content */

const TONES = {
  good: ["running", "ready", "succeeded", "ok", "healthy", "started", "imageReady", "moved", "migrated", "resumed"],
  busy: ["pending", "scheduled", "preparing", "starting", "stopping", "deleting", "building", "queued", "waiting",
    "moving", "restarting"],
  warn: ["paused", "suspended", "cordoned", "unknown", "preempted", "expiring", "egressDenied", "failover", "stays"],
  bad: ["failed", "silent", "crashed", "startFailed", "imageFailed", "operationFailed", "taskFailed", "trashEvicted",
    "unhealthy",
    "timedOut", "lost", "denied", "unauthenticated", "joinRefused", "expired"],
};

/** @type {(state: string, tone?: string) => HTMLElement} A state as a coloured word. */
export function badge(state, tone = Object.keys(TONES).find((name) => TONES[name].includes(state))) {
  return h(`span.badge.${tone ?? "plain"}`, words(state));
}

/** @type {(outline: string) => SVGElement} An icon from path data on a 24 by 24 grid. */
export function icon(outline) {
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: outline }));
}

/** @type {(target: string, text: Content, query?: object) => HTMLElement} A link to a view. */
export function link(target, text, query) {
  return h("a", { href: href(target, query) }, text);
}

/**
 * A resource's name, linked to its view if the user may open it.
 * @param {string} kind
 * @param {string} [name]
 * @param {{metadata: {tenant: string}}} [row] In a list, what gives the resource's tenant.
 * @returns {Content}
 */
export function resourceLink(kind, name, row) {
  if (!name || !can(kind === "node" ? "cluster:node:read" : `${kind}:read`)) return name;
  const query = row && kind !== "node" ? tenantOf(row.metadata) : {};
  if (["vm", "node", "task"].includes(kind)) return link(path`/${kind}s/${name}`, name, query);
  const hasList = ["image", "volume", "network", "snapshot", "pool", "service"].includes(kind);
  return hasList ? link(`/${kind}s`, name, { ...query, q: name }) : name;
}

/** @type {(timestamp?: string) => Content} A relative time, with the exact time as its tooltip. */
export function time(timestamp) {
  if (!timestamp) return undefined;
  return h("time", { datetime: timestamp, title: new Date(timestamp).toLocaleString() }, relativeTime(timestamp));
}

/** @type {(values?: string[] | Record<string, string>) => Content} Labels or other short values. */
export function chips(values = []) {
  const texts = Array.isArray(values) ? values : pairs(values);
  return texts.length > 0 && h("span.chips", texts.map((text) => h("span.chip", text)));
}

/** @type {(text?: string) => Content} */
export function code(text) {
  return text && h("code", text);
}

/** @type {(title: string, ...content: Content[]) => HTMLElement} */
export function card(title, ...content) {
  return h("section.card", { key: title, "aria-label": title }, h("h2", title), content);
}

/** @type {(entries: Record<string, Content>) => HTMLElement} Names and values. Entries without a value are omitted. */
export function facts(entries) {
  const present = Object.entries(entries).filter(([, value]) => value === 0 || (value && value.length !== 0));
  return h("dl.facts", present.map(([name, value]) => h("div", { key: name }, h("dt", name), h("dd", value))));
}

function bar(fraction, label, tone) {
  const percent = Math.round(100 * Math.min(Math.max(fraction || 0, 0), 1));
  const attributes = { class: tone, role: "meter", "aria-label": label, "aria-valuenow": percent };
  return h("div.bar", attributes, h("div", { style: { width: `${percent}%` } }));
}

/**
 * An amount and its limit.
 * @param {string} label
 * @param {number} used
 * @param {number | undefined} limit
 * @param {(amount: number) => string} [format]
 * @param {boolean} [warnsWhenFull]
 * @returns {HTMLElement}
 */
export function meter(label, used, limit, format = String, warnsWhenFull = true) {
  const fraction = limit === 0 ? Math.sign(used) : used / limit;
  const text = limit === undefined ? `${format(used)}, no limit` : `${format(used)} of ${format(limit)}`;
  return h("div.meter",
    h("div.meter-text", label && h("span", label), h("span.muted", text)),
    bar(fraction, label || text, warnsWhenFull && fraction >= 0.9 ? "warn" : ""));
}

/** @type {(operation?: object) => Content} The stage that an operation is in, with a bar if its size is known. */
export function progress(operation) {
  const stage = operation?.status.stages.findLast((candidate) => candidate.state === "running");
  if (!stage) return operation?.status.obstacle;
  const format = stage.unit === "bytes" ? bytes : String;
  if (stage.total) return h("div.progress", meter(stage.name, stage.done ?? 0, stage.total, format, false));
  return h("div.progress.muted", stage.name, stage.done ? `: ${format(stage.done)}` : "…");
}

/** @type {(tone: string, title: Content, ...details: Content[]) => HTMLElement} A message that stands out. */
export function notice(tone, title, ...details) {
  return h(`div.notice.${tone}`, h("strong", title), details.filter(Boolean).map((detail) => h("div", detail)));
}

/** @type {(error: {message: string, remedy?: string, causes?: string[]}) => HTMLElement} An error with its remedy. */
export function problem({ message, remedy, causes = [] }) {
  return notice("bad", capitalize(message), ...causes, remedy && `Hint: ${remedy}`);
}

/** @type {(title: string, text?: Content, ...more: Content[]) => HTMLElement} Stands in for missing content. */
export function empty(title, text, ...more) {
  return h("div.empty", h("h3", title), text && h("p", text), more);
}

/**
 * Renders a source's value once it has one. The banner, not this, reports a lost connection.
 * @param {import("../lib/live.js").Source} source
 * @param {(value: any) => Content} render
 * @returns {Content}
 */
export function loaded({ value, error }, render) {
  const failure = error && error.status !== 0 && h("div", { key: "failure" }, problem(error));
  if (value === undefined) return failure || h("p.loading", { key: "loading" }, "Loading…");
  return [failure, render(value)];
}
