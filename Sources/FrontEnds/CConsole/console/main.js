// Starts the console: logs in, then shows the view of the URL.

import { apiEvents, get } from "./lib/api.js";
import { h } from "./lib/dom.js";
import { queryParameter, resolve, startRouter } from "./lib/router.js";
import {
  can, mayShowAllTenants, onSessionChange, session, sessionKey, setSessionKey, showsAllTenants,
} from "./lib/session.js";
import { watchVMs } from "./lib/stores.js";
import { pageHeader } from "./ui/page.js";
import { createShell } from "./ui/shell.js";
import { empty, link } from "./ui/widgets.js";
import { sections, views } from "./views/index.js";
import { logIn, loginPage, startupFailure } from "./views/login.js";

const app = document.getElementById("app");
let lifetime = new AbortController();

/** Ends everything that the previous screen had started. */
function restart() {
  lifetime.abort();
  lifetime = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  return lifetime.signal;
}

function showLogin(error) {
  restart();
  document.title = "Log in · Covey";
  app.replaceChildren(loginPage(error));
}

function renderView(signal) {
  const { view, parameters } = resolve(views) ?? {};
  const refusal = (title, heading, text) =>
    [pageHeader(title), h("div.card", empty(heading, text, link("/", "Go to the overview")))];
  document.title = [parameters?.name, view?.title ?? "Not found", "Covey"].filter(Boolean).join(" · ");
  if (!view) return refusal("Not found", "There is no such page", "Check the address.");
  if (view.needsTenant && showsAllTenants()) return refusal(view.title, "Choose a tenant", "Names are per tenant.");
  if (can(...view.needs)) return view.render(signal, parameters);
  return refusal(view.title, "Your role does not allow this", `This page needs ${view.needs.join(" and ")}.`);
}

async function showConsole() {
  const signal = restart();
  try {
    session.identity = await get("auth/whoami");
    session.scope = queryParameter("tenant") || session.identity.tenant;
    session.tenant = showsAllTenants() ? session.identity.tenant : session.scope;
    const { items = [], cluster = [] } = await get("auth/permissions");
    session.permissions = new Set(cluster.map((permission) => `cluster:${permission}`));
    if (!mayShowAllTenants()) session.scope = session.tenant;
    for (const permission of showsAllTenants() ? cluster : items) session.permissions.add(permission);
  } catch (error) {
    if (signal.aborted) return;
    app.replaceChildren(startupFailure(error));
    if (error.status === 0 || error.status >= 429) setTimeout(() => signal.aborted || showConsole(), 3000);
    return;
  }
  if (can("vm:read")) watchVMs(signal);
  const shell = createShell(signal, sections);
  app.replaceChildren(shell.element);
  let page;
  const showView = () => {
    page?.abort();
    page = new AbortController();
    shell.show(renderView(AbortSignal.any([signal, page.signal])));
  };
  startRouter(signal, showView);
  showView();
}

async function start() {
  if (location.pathname === "/login") {
    const code = location.hash.slice(1);
    // The code must not stay in the history.
    history.replaceState(null, "", "/login");
    try {
      if (code) await logIn({ code });
    } catch (error) {
      return showLogin(error);
    }
    if (sessionKey()) history.replaceState(null, "", "/");
  }
  return sessionKey() ? showConsole() : showLogin();
}

apiEvents.addEventListener("unauthenticated", () => {
  setSessionKey(null);
  showLogin(new Error("your session has expired or was revoked"));
});
onSessionChange(() => location.reload());
// Opening a login URL on the login page changes only the fragment.
addEventListener("hashchange", () => location.pathname === "/login" && location.reload());
start();
