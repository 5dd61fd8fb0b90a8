// Buttons and menus for what the user may do to a resource.

import { h } from "../lib/dom.js";
import { refresh } from "../lib/live.js";
import { can } from "../lib/session.js";
import { toastError } from "./toast.js";
import { icon } from "./widgets.js";

/**
 * @typedef {object} Action
 * @property {string} label
 * @property {string[]} needs The permissions that it requires.
 * @property {(item: any) => unknown} run
 * @property {(item: any) => unknown} [when] Whether it applies to a resource in its present state.
 * @property {"primary" | "danger"} [style]
 * @property {boolean} [isRare] Keeps it in the menu on a resource's page.
 * @property {{run: (item: any) => Promise<any>, warning?: string, done?: () => void}} [bulk] Offers it for several
 *   rows. `run` asks nothing; a warning is confirmed once for all rows.
 */

const DOTS = "M5 11.5v1M12 11.5v1M19 11.5v1";

/** @type {(actions: Action[], item?: any) => Action[]} Those that the role allows and, given an item, that apply. */
export function allowed(actions, item) {
  return actions.filter((action) => can(...action.needs) && (!item || !action.when || action.when(item)));
}

async function perform(action, item) {
  try {
    await action.run(item);
  } catch (error) {
    toastError(error);
  }
  refresh();
}

function moveFocus(menu, event) {
  const entries = [...menu.children];
  const index = entries.indexOf(document.activeElement);
  const next = { ArrowDown: (index + 1) % entries.length, ArrowUp: index - 1, Home: 0, End: -1 }[event.key];
  if (next === undefined) return;
  event.preventDefault();
  entries.at(next).focus();
}

// The menu is outside the table, so that updates of the table neither close nor clip it.
function openMenu(opener, actions, item) {
  const close = () => {
    menu.hidePopover();
    opener.focus();
  };
  const choose = (action) => {
    close();
    perform(action, item);
  };
  const onkeydown = (event) => (["Escape", "Tab"].includes(event.key) ? close() : moveFocus(menu, event));
  const menu = h("div.menu", { popover: "auto", role: "menu", onkeydown },
    actions.map((action) =>
      h("button", { type: "button", role: "menuitem", class: action.style, onclick: () => choose(action) },
        action.label)));
  menu.addEventListener("toggle", (event) => event.newState === "closed" && menu.remove());
  document.body.append(menu);
  menu.showPopover();
  const anchor = opener.getBoundingClientRect();
  const fitsBelow = anchor.bottom + menu.offsetHeight + 8 < innerHeight;
  menu.style.top = `${fitsBelow ? anchor.bottom + 4 : Math.max(anchor.top - menu.offsetHeight - 4, 4)}px`;
  menu.style.left = `${Math.max(anchor.right - menu.offsetWidth, 4)}px`;
  menu.firstElementChild.focus();
}

/** @type {(actions: Action[], item: any) => HTMLElement | false} A button that opens a menu of actions. */
export function actionMenu(actions, item) {
  const entries = allowed(actions, item);
  return entries.length > 0 && h("button.more", {
    key: "menu",
    type: "button",
    "aria-haspopup": "menu",
    "aria-label": `Actions for ${item.metadata.name}`,
    onclick: (event) => openMenu(event.currentTarget, entries, item),
  }, icon(DOTS));
}

/** @type {(actions: Action[], item?: any) => HTMLElement} A button for each action, and a menu for the rare ones. */
export function actionButtons(actions, item) {
  const button = (action) =>
    h("button", { key: action.label, type: "button", class: action.style, onclick: () => perform(action, item) },
      action.label);
  return h("div.buttons",
    allowed(actions.filter((action) => !action.isRare), item).map(button),
    actionMenu(actions.filter((action) => action.isRare), item));
}
