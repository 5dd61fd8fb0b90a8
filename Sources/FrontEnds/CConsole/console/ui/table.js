// The table of all lists.

import { h } from "../lib/dom.js";
import { actionMenu, allowed } from "./actions.js";

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {(item: any) => import("../lib/dom.js").Content} cell
 * @property {(item: any) => string | number} [sort] Makes the column sortable.
 * @property {string} [class] `wide` hides it on narrow screens; `text` lets it wrap and take the spare width.
 */

function heading(column, order, onSort, checkbox) {
  const direction = order?.title === column.title && (order.isDescending ? "descending" : "ascending");
  const isSortable = column.sort && onSort;
  return h("th", { scope: "col", class: column.class, "aria-sort": direction }, checkbox,
    isSortable ? h("button", { type: "button", onclick: () => onSort(column) }, column.title) : column.title);
}

/**
 * @param {object} options
 * @param {(Column | false)[]} options.columns
 * @param {any[]} options.items
 * @param {(item: any) => string} [options.key] Default: the ID, or else the name.
 * @param {import("./actions.js").Action[]} [options.actions] Offered in a menu on each row.
 * @param {{title: string, isDescending: boolean}} [options.order]
 * @param {(column: Column) => void} [options.onSort]
 * @param {import("./selection.js").Selection} [options.selection]
 * @returns {HTMLElement}
 */
export function table({ columns, items, key = defaultKey, actions = [], order, onSort, selection }) {
  const shown = columns.filter(Boolean);
  const hasActions = allowed(actions).length > 0;
  const row = (item) => h("tr", { key: key(item) },
    shown.map((column, index) => h("td", { class: column.class },
      index === 0 && selection?.checkbox([item]), column.cell(item), index === 0 && selection?.failure(item))),
    hasActions && h("td.row-actions", actionMenu(actions, item)));
  return h("div.table", { key: "table" }, h("table",
    h("thead", h("tr",
      shown.map((column, index) =>
        heading(column, order, onSort, index === 0 && selection?.checkbox(items, "Select this page"))),
      hasActions && h("th", { scope: "col" }, h("span.hidden-label", "Actions")))),
    h("tbody", items.map(row))));
}

function defaultKey({ metadata }) {
  return metadata.id ?? metadata.name;
}
