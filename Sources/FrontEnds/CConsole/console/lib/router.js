// Maps URLs to views with the History API.

import { session } from "./session.js";

/**
 * @typedef {object} View
 * @property {string} path Such as `/vms/:name/:tab?`.
 * @property {string} title
 * @property {string[]} needs The permissions that it requires.
 * @property {boolean} [needsTenant] Its path has a name that is unique only within a tenant.
 * @property {(signal: AbortSignal, parameters: Record<string, string>) => import("./dom.js").Content} render
 */

let onNavigate = () => {};

/** @type {(path: string, query?: Record<string, string>) => string} A URL of the console in the current tenant. */
export function href(path, query = {}) {
  const search = new URLSearchParams(query);
  if (!search.has("tenant") && session.scope !== session.identity.tenant) search.set("tenant", session.scope);
  return search.size > 0 ? `${path}?${search}` : path;
}

/** @type {(path: string) => void} Opens a view. */
export function navigate(path) {
  history.pushState(null, "", href(path));
  onNavigate();
}

/** @type {(name: string) => string} A parameter of the current URL. */
export function queryParameter(name) {
  return new URLSearchParams(location.search).get(name) ?? "";
}

/** @type {(name: string, value: string) => void} Records a view's state in the URL, without a history entry. */
export function setQueryParameter(name, value) {
  const url = new URL(location.href);
  if (value) url.searchParams.set(name, value);
  else url.searchParams.delete(name);
  history.replaceState(null, "", url);
}

/** @type {(views: View[]) => {view: View, parameters: Record<string, string>} | undefined} The current URL's view. */
export function resolve(views) {
  let segments;
  try {
    segments = location.pathname.split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return undefined;
  }
  for (const view of views) {
    const patterns = view.path.split("/").filter(Boolean);
    const parameters = {};
    const matches = patterns.every((pattern, index) => {
      if (!pattern.startsWith(":")) return pattern === segments[index];
      parameters[pattern.replace(/[:?]/g, "")] = segments[index];
      return index < segments.length || pattern.endsWith("?");
    });
    if (matches && segments.length <= patterns.length) return { view, parameters };
  }
  return undefined;
}

/** @type {(signal: AbortSignal, listener: () => void) => void} Handles links and the back button. */
export function startRouter(signal, listener) {
  onNavigate = listener;
  addEventListener("popstate", listener, { signal });
  document.addEventListener("click", (event) => {
    const link = event.target.closest("a[href]");
    const isPlainClick = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented);
    if (!link || !isPlainClick || link.target || link.origin !== location.origin) return;
    // Another tenant has other permissions and streams, so it gets a page load.
    if ((new URL(link.href).searchParams.get("tenant") ?? session.identity.tenant) !== session.scope) return;
    event.preventDefault();
    if (link.href !== location.href) history.pushState(null, "", link.href);
    listener();
  }, { signal });
}
