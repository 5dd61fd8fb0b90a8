// The client of the daemon's HTTP API.

import { session, sessionKey, showsAllTenants } from "./session.js";

/** The most items that `list` reads. */
export const LIST_LIMIT = 5000;

/** Routes that belong to no tenant, and refuse the parameter. */
const WITHOUT_TENANT = /^(session|version|cluster|nodes|tenants|auth\/whoami|audit\/verify)(\/|$)/;

/** Routes on which a repeat with the same `Idempotency-Key` has no second effect. */
const REPEATABLE =
  /^(?!vms\/[^/]+\/files)(vms|services|tasks|pools|images|kernels|volumes|networks|snapshots|operations)(\/|$)/;

/** The pauses before each repeat, in milliseconds. */
const REPEAT_DELAYS = [300, 1000, 3000];

/** Dispatches `unauthenticated` when the daemon rejects the session. */
export const apiEvents = new EventTarget();

/** A failed call. `status` is 0 if the daemon could not be reached. */
export class ApiError extends Error {
  /** @param {{status?: number, detail?: string, message?: string, code?: string, remedy?: string}} problem */
  constructor(problem) {
    super(problem.detail ?? problem.message);
    this.status = problem.status;
    this.code = problem.code;
    this.remedy = problem.remedy;
    this.causes = problem.causes;
    /** In milliseconds. */
    this.retryAfter = 0;
  }
}

function unreachable() {
  return new ApiError({ status: 0, detail: "the daemon cannot be reached", remedy: "check that it is running" });
}

/** @type {(parts: TemplateStringsArray, ...values: string[]) => string} A template tag that encodes its values. */
export function path(parts, ...values) {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

function url(route, query = {}) {
  const tenant = WITHOUT_TENANT.test(route) ? undefined : session.tenant;
  const result = new URL(`/v1/${route}`, location.origin);
  for (const [name, values] of Object.entries({ tenant, ...query })) {
    for (const value of [values].flat()) {
      if (value !== undefined && value !== "") result.searchParams.append(name, value);
    }
  }
  result.search = result.search.replaceAll("+", "%20");
  return result;
}

async function send(method, route, { query, body, file, signal, key, accept = "application/json" }) {
  const headers = { Accept: accept };
  if (sessionKey()) headers["Covey-Session-Key"] = sessionKey();
  if (body) headers["Content-Type"] = "application/json";
  if (file) headers["Content-Type"] = "application/octet-stream";
  if (key) headers["Idempotency-Key"] = key;
  let response;
  try {
    const options = { method, headers, body: file ?? JSON.stringify(body), signal, cache: "no-store" };
    response = await fetch(url(route, query), options);
  } catch (error) {
    throw signal?.aborted ? error : unreachable();
  }
  if (response.ok) return response;
  const fallback = { status: response.status, detail: `the server responded with status ${response.status}` };
  const error = new ApiError(await response.json().catch(() => fallback));
  error.retryAfter = 1000 * (Number(response.headers.get("Retry-After")) || 0);
  if (response.status === 401 && route !== "session") apiEvents.dispatchEvent(new Event("unauthenticated"));
  throw error;
}

async function exchange(method, route, options) {
  const response = await send(method, route, options);
  const text = await response.text().catch(() => Promise.reject(unreachable()));
  return text ? JSON.parse(text) : {};
}

/**
 * Calls a route, and repeats a change whose connection broke. Chromium aborts its requests whenever a network
 * interface of its host changes, as when a VM starts.
 * @param {string} method
 * @param {string} route Relative to `/v1/`.
 * @param {{query?: object, body?: object, file?: Blob, signal?: AbortSignal}} [options]
 * @returns {Promise<any>} The response's JSON.
 */
export async function request(method, route, options = {}) {
  if (method === "GET") return exchange(method, route, options);
  const key = REPEATABLE.test(route) ? `console-${crypto.getRandomValues(new Uint32Array(4)).join("-")}` : undefined;
  for (let repeats = 0; ; repeats++) {
    try {
      return await exchange(method, route, { ...options, key });
    } catch (error) {
      // The first attempt has deleted it.
      if (repeats > 0 && method === "DELETE" && error.status === 404) return {};
      if (error.status !== 0) throw error;
      error.remedy = "the action may have taken effect; check that before you repeat it";
      if (!key || repeats === REPEAT_DELAYS.length) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, REPEAT_DELAYS[repeats]));
  }
}

/** @type {(route: string, query?: object, signal?: AbortSignal) => Promise<any>} */
export const get = (route, query, signal) => request("GET", route, { query, signal });

/** @type {(route: string, body?: object, query?: object) => Promise<any>} */
export const post = (route, body = {}, query = {}) => request("POST", route, { body, query });

/** @type {(route: string, body: object, query?: object) => Promise<any>} */
export const change = (route, body, query) => request("PATCH", route, { body, query });

/** @type {(route: string, query?: object) => Promise<any>} */
export const remove = (route, query) => request("DELETE", route, { query });

/** @type {(route: string, file: Blob, query: object) => Promise<any>} */
export const upload = (route, file, query) => request("PUT", route, { file, query });

/** @type {(route: string, query?: object, signal?: AbortSignal) => Promise<Response>} Begins a download. */
export const openBytes = (route, query, signal) => send("GET", route, { query, signal, accept: "*/*" });

/** @type {(metadata: {tenant: string}, query?: object) => object} The query of a call about a listed resource. */
export const tenantOf = ({ tenant }, query) => (showsAllTenants() ? { ...query, tenant } : { ...query });

/** The query that makes a call wait for its operation. */
export const WAIT = { wait: true };

/** @type {(route: string, query?: object, signal?: AbortSignal) => Promise<any[]>} Reads a list's pages. */
export async function list(route, query, signal) {
  const items = [];
  let pageToken;
  do {
    const page = await get(route, { ...query, pageSize: 500, pageToken }, signal);
    items.push(...(page.items ?? []));
    pageToken = page.nextPageToken;
  } while (pageToken && items.length < LIST_LIMIT);
  return items;
}

/**
 * Reads server-sent events until the server ends them. EventSource cannot send the session key.
 * @param {string} route
 * @param {{method?: string, query?: object, body?: object, signal?: AbortSignal, onOpen?: () => void}} options
 * @param {(message: any) => void} onMessage
 * @returns {Promise<void>} Rejects if the stream fails or breaks off.
 */
export async function stream(route, options, onMessage) {
  const response = await send(options.method ?? "GET", route, { ...options, accept: "text/event-stream" });
  options.onOpen?.();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let [rest, event, data] = ["", "", ""];
  for (;;) {
    const { value, done } = await reader.read().catch(() => ({ done: true }));
    options.signal?.throwIfAborted();
    if (done) throw unreachable();
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) {
      if (line.startsWith("event:")) event = line.slice("event:".length).trim();
      if (line.startsWith("data:")) data += line.slice("data:".length);
      if (line !== "") continue;
      if (event === "end") return;
      if (event === "error") throw new ApiError(JSON.parse(data));
      if (data) onMessage(JSON.parse(data));
      [event, data] = ["", ""];
    }
  }
}

/** @type {(route: string, query: object) => WebSocket} */
export function openSocket(route, query) {
  const address = url(route, query);
  address.protocol = location.protocol === "https:" ? "wss:" : "ws:";
  const socket = new WebSocket(address, ["covey", `key.${sessionKey()}`]);
  socket.binaryType = "arraybuffer";
  return socket;
}
