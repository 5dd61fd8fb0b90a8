// The frame around every view: navigation, tenant, user, connection banner and keyboard shortcuts.

import { list, remove } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { connected, poll, region } from "../lib/live.js";
import { href, navigate } from "../lib/router.js";
import { ALL_TENANTS, can, mayShowAllTenants, session, setSessionKey, showsAllTenants } from "../lib/session.js";
import { tell } from "./dialog.js";
import { toastError } from "./toast.js";
import { facts, icon } from "./widgets.js";

/**
 * @typedef {object} Section A group of links in the navigation.
 * @property {string} [title]
 * @property {{view: import("../lib/router.js").View, key: string, icon: string}[]} entries
 */

async function logOut() {
  try {
    await remove("session");
    setSessionKey(null);
    location.assign("/login");
  } catch (error) {
    toastError(error);
  }
}

function tenantSwitcher(signal) {
  const granted = session.identity.grants.map((grant) => grant.tenant).filter(Boolean);
  const load = async () => (can("cluster:tenant:read") ? await list("tenants", {}, signal) : []);
  const tenants = poll(signal, load, () => 60_000);
  const onchange = (event) => {
    const section = location.pathname.split("/")[1];
    location.assign(href(`/${section}`, { tenant: event.target.value }));
  };
  return region(signal, [tenants], () => {
    const listed = (tenants.value ?? []).map((tenant) => tenant.metadata.name);
    const names = [...new Set([session.tenant, ...granted, ...listed])].sort();
    if (names.length === 1 && !showsAllTenants()) return h("div.tenant", h("span", "Tenant"), h("strong", names[0]));
    const option = (value, label) => h("option", { key: value, value, selected: value === session.scope }, label);
    return h("label.tenant", h("span", "Tenant"), h("select", { onchange },
      mayShowAllTenants() && option(ALL_TENANTS, "All tenants"), names.map((name) => option(name, name))));
  });
}

function showShortcuts(entries) {
  const keys = (...names) => names.map((name) => [h("kbd", name), " "]);
  tell("Keyboard shortcuts", facts({
    "Filter the list": keys("/"),
    "Close a dialog": keys("Esc"),
    "Leave the terminal": keys("Ctrl", "]"),
    ...Object.fromEntries(entries.map((entry) => [entry.view.title, keys("g", entry.key)])),
  }));
}

function handleShortcuts(signal, entries) {
  let previous;
  document.addEventListener("keydown", (event) => {
    const isTaken = event.target.closest("input, textarea, select, dialog, [role=menu]");
    if (isTaken || event.ctrlKey || event.metaKey || event.altKey) return;
    const target = previous === "g" && entries.find((entry) => entry.key === event.key);
    previous = event.key;
    if (target) navigate(target.view.path);
    else if (event.key === "/") document.querySelector("input.filter")?.focus();
    else if (event.key === "?") showShortcuts(entries);
    else return;
    event.preventDefault();
  }, { signal });
}

/**
 * @param {AbortSignal} signal
 * @param {Section[]} sections
 * @returns {{element: HTMLElement, show: (content: import("../lib/dom.js").Content) => void}}
 */
export function createShell(signal, sections) {
  const visible = sections
    .map((section) => ({ ...section, entries: section.entries.filter((entry) => can(...entry.view.needs)) }))
    .filter((section) => section.entries.length > 0);
  const entries = visible.flatMap((section) => section.entries);
  handleShortcuts(signal, entries);

  const navigation = h("nav", { "aria-label": "Main" }, visible.map((section) => [
    section.title && h("div.nav-title", section.title),
    section.entries.map((entry) => h("a", { href: href(entry.view.path) }, icon(entry.icon), entry.view.title)),
  ]));
  const { subject, grants } = session.identity;
  const roles = grants.filter((grant) => (grant.tenant ?? session.tenant) === session.tenant).map(({ role }) => role);
  const setOpen = (isOpen) => toggle.setAttribute("aria-expanded", String(isOpen));
  const toggle = h("button.nav-toggle", { type: "button", onclick: () => setOpen(toggle.ariaExpanded !== "true") },
    "Menu");
  const main = h("main", { tabindex: -1 });
  const element = h("div.shell",
    h("button.skip", { type: "button", onclick: () => main.focus() }, "Skip to content"),
    h("aside",
      h("div.brand", h("a", { href: href("/") }, h("img", { src: "/console/icon.svg", alt: "" }), "Covey"), toggle),
      h("div.sidebar", tenantSwitcher(signal), navigation,
        h("div.user", h("strong", { title: subject }, subject), h("span", [...new Set(roles)].join(", ")),
          h("div.buttons",
            h("button", { type: "button", onclick: logOut }, "Log out"),
            h("button", { type: "button", onclick: () => showShortcuts(entries) }, "Shortcuts"))))),
    h("div.content",
      region(signal, [connected], () => !connected.value &&
        h("div.banner", { role: "alert" }, "The daemon cannot be reached. Reconnecting…")),
      main));

  let isFirst = true;
  function show(content) {
    const hadTabFocus = document.activeElement?.closest(".tabs");
    for (const overlay of document.querySelectorAll("dialog")) overlay.close();
    main.replaceChildren(h("div.page", content));
    setOpen(false);
    for (const link of navigation.querySelectorAll("a")) {
      const isCurrent = link.pathname.split("/")[1] === location.pathname.split("/")[1];
      link.ariaCurrent = isCurrent ? "page" : null;
    }
    scrollTo(0, 0);
    if (!isFirst) ((hadTabFocus && main.querySelector(".tabs [aria-current]")) || main).focus({ preventScroll: true });
    isFirst = false;
  }
  return { element, show };
}
