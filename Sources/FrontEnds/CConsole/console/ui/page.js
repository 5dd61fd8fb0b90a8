// The layouts of list pages and detail pages.

import { LIST_LIMIT, list } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { pairs, plural } from "../lib/format.js";
import { Source, poll, region } from "../lib/live.js";
import { href, queryParameter, setQueryParameter } from "../lib/router.js";
import { can, showsAllTenants } from "../lib/session.js";
import { listShown } from "../lib/tenants.js";
import { actionButtons, allowed } from "./actions.js";
import { Selection } from "./selection.js";
import { table } from "./table.js";
import { badge, empty, link, loaded, time } from "./widgets.js";

/** @typedef {import("../lib/dom.js").Content} Content */

const PAGE_SIZE = 50;
const collator = new Intl.Collator("en", { numeric: true });

/** The columns that most resources have. */
export const columns = {
  name: { title: "Name", cell: (item) => h("strong", item.metadata.name), sort: (item) => item.metadata.name },
  state: {
    title: "State",
    cell: ({ status }) => [badge(status.state), status.lastError && h("div.cell-error", status.lastError.message)],
    sort: (item) => item.status.state,
  },
  created: {
    title: "Created",
    class: "wide",
    cell: (item) => time(item.metadata.createdAt),
    sort: (item) => item.metadata.createdAt,
  },
};

const tenantName = (item) => item.metadata.tenant ?? "";

/** @type {(shown: any[]) => any[]} Adds the tenant as the second column, if all tenants are shown. */
export function withTenant(shown) {
  return showsAllTenants() ? shown.toSpliced(1, 0, { title: "Tenant", cell: tenantName, sort: tenantName }) : shown;
}

/** @type {(title: Content, summary: Content, ...controls: Content[]) => HTMLElement} */
export function pageHeader(title, summary, ...controls) {
  return h("header.page-header", h("div", h("h1", title), summary && h("p.muted", summary)), controls);
}

/** @type {(signal: AbortSignal, route: string, query?: object) => Source} Polls a list, faster while it changes. */
export function pollList(signal, route, query) {
  const isChanging = (item) => ["pending", "building", "deleting"].includes(item.status?.state);
  const read = ["tenants", "tokens"].includes(route) ? list : listShown;
  return poll(signal, () => read(route, query, signal), (items) => (items.some(isChanging) ? 1000 : undefined));
}

function compare(left, right) {
  return typeof left === "number" ? left - right : collator.compare(left, right);
}

function pager(page, count, noun, turnTo) {
  const [first, last] = [page * PAGE_SIZE + 1, Math.min((page + 1) * PAGE_SIZE, count)];
  if (count <= PAGE_SIZE) return h("div.pager", { key: "pager" }, plural(count, ...noun));
  const button = (label, target, isPossible) =>
    h("button", { type: "button", "aria-disabled": String(!isPossible), onclick: () => isPossible && turnTo(target) },
      label);
  return h("div.pager", { key: "pager" }, `${first}–${last} of ${plural(count, ...noun)}`,
    h("div.buttons", button("Previous", page - 1, page > 0), button("Next", page + 1, last < count)));
}

/**
 * A table with a filter, sorting and pages. The filter and the order are part of the URL.
 * @param {AbortSignal} signal
 * @param {object} options
 * @param {Source[]} options.sources The first has the items.
 * @param {(value: any) => any[]} [options.items] Extracts them from its value.
 * @param {[string, string?]} options.noun In the singular and, if irregular, the plural.
 * @param {() => (import("./table.js").Column | false)[]} options.columns
 * @param {import("./actions.js").Action[]} [options.actions]
 * @param {(item: any) => string} [options.key]
 * @param {(item: any) => (string | undefined)[]} [options.text] What the filter searches, beside name and labels.
 * @param {{name: string, all: string, options: string[], of: (item: any) => string}} [options.facet] A second filter.
 * @param {string} [options.order] The title of the column to sort by, after a `-` for descending order.
 * @param {boolean} [options.isPerTenant] Its items belong to the tenants shown.
 * @param {() => Content} options.empty
 * @param {() => Content} [options.note] Shown below the table.
 * @returns {Content}
 */
export function listing(signal, options) {
  const { sources, noun, facet, items = (value) => value, text = () => [] } = options;
  const spansTenants = options.isPerTenant && showsAllTenants();
  const nameOf = (item) => (spansTenants ? `${tenantName(item)}/${item.metadata.name}` : item.metadata?.name);
  const bulkActions = allowed(options.actions ?? []).filter((action) => action.bulk);
  const selection = bulkActions.length > 0 ? new Selection(bulkActions, noun, nameOf) : undefined;
  const state = new Source();
  let page = 0;
  const set = (name, value) => {
    setQueryParameter(name, value);
    page = 0;
    state.notify();
  };
  const turnTo = (target) => {
    page = target;
    state.notify();
  };

  function matching(all) {
    const terms = queryParameter("q").toLowerCase().split(/\s+/).filter(Boolean);
    const chosen = facet && queryParameter(facet.name);
    return all.filter((item) => {
      if (chosen && facet.of(item) !== chosen) return false;
      if (terms.length === 0) return true;
      const haystack = [nameOf(item), ...pairs(item.metadata?.labels), ...text(item)].join(" ").toLowerCase();
      return terms.every((term) => haystack.includes(term));
    });
  }

  function render(value) {
    const all = items(value);
    if (all.length === 0) return h("div.card", { key: "empty" }, options.empty());
    const found = matching(all);
    if (found.length === 0) return h("div.card", { key: "empty" }, empty("Nothing matches", "Change the filter."));

    const shown = (spansTenants ? withTenant(options.columns()) : options.columns()).filter(Boolean);
    const sort = queryParameter("sort") || options.order || "Name";
    const order = { title: sort.replace(/^-/, ""), isDescending: sort.startsWith("-") };
    const sortKey = shown.find((column) => column.title === order.title)?.sort;
    if (sortKey) found.sort((left, right) => compare(sortKey(left), sortKey(right)));
    if (order.isDescending) found.reverse();
    const onSort = ({ title }) => set("sort", title === sort ? `-${title}` : title);

    page = Math.min(page, Math.ceil(found.length / PAGE_SIZE) - 1);
    const rows = found.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE);
    const lists = spansTenants ? [...Map.groupBy(all, tenantName).values()] : Array.isArray(value) ? [all] : [];
    const cut = lists.find(({ length }) => length >= LIST_LIMIT);
    const note = cut
      ? `Only the first ${plural(cut.length, ...noun)}${spansTenants ? " of a tenant" : ""} are loaded.`
      : options.note?.();
    return [
      h("div.card.flush", { key: "list" },
        table({ columns: shown, items: rows, key: options.key, actions: options.actions, order, onSort, selection }),
        pager(page, found.length, noun, turnTo)),
      selection?.bar(found),
      note && h("p.muted", note),
    ];
  }

  const search = h("input.filter", {
    type: "search",
    placeholder: "Filter",
    "aria-label": "Filter",
    "aria-keyshortcuts": "/",
    value: queryParameter("q"),
    oninput: () => set("q", search.value),
  });
  const select = facet && h("select", { "aria-label": facet.name, onchange: () => set(facet.name, select.value) },
    h("option", { value: "" }, facet.all),
    facet.options.map((value) => h("option", { selected: value === queryParameter(facet.name) }, value)));
  const toolbar = h("div.toolbar", search, select);
  sources[0].observe(signal, () => (toolbar.hidden = !sources[0].value || items(sources[0].value).length === 0));
  return [toolbar, region(signal, [...sources, state, selection].filter(Boolean), () => loaded(sources[0], render))];
}

/**
 * A view that is one list.
 * @param {AbortSignal} signal
 * @param {object} options Those of `listing`, and the following.
 * @param {string} options.title
 * @param {string} options.summary
 * @param {import("./actions.js").Action[]} [options.create] The actions in the header.
 * @param {[string, string, string?]} options.empty A title, an explanation and a command that creates an item.
 * @returns {Content}
 */
export function listPage(signal, options) {
  const { title, summary, create = [], empty: [emptyTitle, explanation, command] } = options;
  const mayCreate = create.every((action) => can(...action.needs));
  const placeholder = () => empty(emptyTitle, explanation, mayCreate && command && h("code.command", command));
  // A new resource needs one tenant.
  const buttons = !(options.isPerTenant && showsAllTenants()) && actionButtons(create);
  return [pageHeader(title, summary, buttons), listing(signal, { ...options, empty: placeholder })];
}

/**
 * The header of a resource's page.
 * @param {[string, string]} parent The path and the title of its list.
 * @param {string} name
 * @param {Content} state
 * @param {Content} controls
 * @returns {Content}
 */
export function detailHeader([parentPath, parentTitle], name, state, controls) {
  return h("header.page-header",
    h("div", h("div.crumb", link(parentPath, parentTitle), " /"), h("div.title", h("h1", name), state)),
    controls);
}

/** @type {(base: string, entries: {path: string, title: string}[], current: object) => HTMLElement} */
export function tabs(base, entries, current) {
  return h("nav.tabs", { "aria-label": "Sections" }, entries.map((tab) =>
    h("a", { href: href(tab.path ? `${base}/${tab.path}` : base), "aria-current": tab === current && "page" },
      tab.title)));
}
