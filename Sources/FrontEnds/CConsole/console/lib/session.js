// Who is logged in, in which tenant, and what they may do.

const KEY = "covey.sessionKey";

export const ALL_TENANTS = "*";

export const session = {
  /** @type {{subject: string, tenant: string, grants: {role: string, tenant?: string}[]} | undefined} */
  identity: undefined,
  /** The tenant that requests go to. */
  tenant: "",
  /** The URL's `tenant`: that tenant, or `ALL_TENANTS`. */
  scope: "",
  /** @type {Set<string>} As `vm:read` in this tenant, and as `cluster:vm:read` in all tenants. */
  permissions: new Set(),
};

/** @type {(...needs: string[]) => boolean} Whether the user has all of these permissions. */
export function can(...needs) {
  return needs.every((need) => session.permissions.has(need));
}

/** @type {() => boolean} */
export function mayShowAllTenants() {
  return can("cluster:tenant:read", "cluster:vm:read");
}

/** @type {() => boolean} Whether lists have the resources of all tenants. */
export function showsAllTenants() {
  return session.scope === ALL_TENANTS;
}

/**
 * The key that decrypts the session cookie. Browsers send cookies to every port of a host, including the ports that
 * VMs publish, whereas local storage belongs to this origin alone.
 * @returns {string | null}
 */
export function sessionKey() {
  return localStorage.getItem(KEY);
}

/** @type {(key: string | null) => void} Stores the session key, or removes it. */
export function setSessionKey(key) {
  if (key) localStorage.setItem(KEY, key);
  else localStorage.removeItem(KEY);
}

/** @type {(listener: () => void) => void} Reports a login or logout in another tab. */
export function onSessionChange(listener) {
  addEventListener("storage", (event) => event.key === KEY && listener());
}
