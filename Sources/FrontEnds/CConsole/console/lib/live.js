// Values that change, and the loops that keep them current.

import { stream } from "./api.js";
import { h, patch } from "./dom.js";

const POLL_INTERVAL = 4000;
const LONGEST_RETRY_DELAY = 4000;
/** Changes that arrive within this many milliseconds are rendered together. */
const RENDER_DELAY = 30;

/** A value that is loaded in the background. `value` is undefined until then, and survives later errors. */
export class Source extends EventTarget {
  #isScheduled = false;
  #renderTime = 0;

  constructor(value) {
    super();
    this.value = value;
    /** @type {Error | undefined} Why the last load failed. */
    this.error = undefined;
  }

  set(value) {
    this.value = value;
    this.error = undefined;
    this.notify();
  }

  fail(error) {
    this.error = error;
    this.notify();
  }

  notify() {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // Thousands of VMs that keep changing must leave time for the user's input.
    setTimeout(() => {
      const began = performance.now();
      this.#isScheduled = false;
      this.dispatchEvent(new Event("change"));
      this.#renderTime = performance.now() - began;
    }, Math.max(RENDER_DELAY, 4 * this.#renderTime));
  }

  /** Calls a listener now and after every change. */
  observe(signal, listener) {
    this.addEventListener("change", listener, { signal });
    listener();
  }
}

/** Whether the daemon responds. */
export const connected = new Source(true);

/** Ticks so that relative times stay current. */
const clock = new Source();
setInterval(() => document.hidden || clock.notify(), 5000);

const wakeups = new EventTarget();
document.addEventListener("visibilitychange", () => document.hidden || refresh());

/** Makes every poll load, and every broken stream reconnect, at once. */
export function refresh() {
  wakeups.dispatchEvent(new Event("wake"));
}

function setConnected(value) {
  if (connected.value === value) return;
  connected.set(value);
  if (value) refresh();
}

/** Resolves at the next `refresh` or abort, or after a time if one is given. */
function pause(signal, milliseconds) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      wakeups.removeEventListener("wake", finish);
      signal.removeEventListener("abort", finish);
      resolve();
    };
    const timer = milliseconds === undefined ? undefined : setTimeout(finish, milliseconds);
    wakeups.addEventListener("wake", finish);
    signal.addEventListener("abort", finish);
  });
}

/**
 * Loads a value repeatedly while the tab is visible.
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<any>} load
 * @param {(value: any) => number | undefined} [interval] The milliseconds until the next load.
 * @returns {Source}
 */
export function poll(signal, load, interval = () => POLL_INTERVAL) {
  const source = new Source();
  let isStale = false;
  wakeups.addEventListener("wake", () => (isStale = true), { signal });
  (async () => {
    while (!signal.aborted) {
      const began = performance.now();
      let delay = POLL_INTERVAL;
      isStale = false;
      try {
        source.set(await load(signal));
        setConnected(true);
        // A list that is slow to load is loaded less often.
        delay = Math.max(interval(source.value) ?? POLL_INTERVAL, 5 * (performance.now() - began));
      } catch (error) {
        if (signal.aborted) return;
        if (error.status === 0) setConnected(false);
        source.fail(error);
        delay = Math.max(delay, error.retryAfter ?? 0);
      }
      if (!isStale) await pause(signal, delay);
      while (document.hidden && !signal.aborted) await pause(signal);
    }
  })();
  return source;
}

/** @type {(load: () => Promise<any>) => Source & {reload: () => Promise<void>}} Loads a value now, and on request. */
export function loadOnce(load) {
  const source = new Source();
  let newest;
  async function reload() {
    const call = (newest = load());
    try {
      const value = await call;
      if (call === newest) source.set(value);
    } catch ({ message, remedy, causes }) {
      // Without its status, so that a lost connection is shown too: nothing will try again.
      if (call === newest) source.fail({ message, remedy, causes });
    }
  }
  reload();
  return Object.assign(source, { reload });
}

/**
 * Reads an event stream, and reopens it after a failure. It is closed while the tab is hidden, because a browser
 * allows only six connections to an origin across all tabs.
 * @param {AbortSignal} signal
 * @param {string} route
 * @param {object} handlers
 * @param {object} [handlers.query]
 * @param {() => void} [handlers.onOpen] The stream begins, or begins again.
 * @param {(message: any) => void} handlers.onMessage
 * @param {(error: Error) => void} handlers.onError
 * @param {() => void} [handlers.onEnd] If given, a stream that the server completes is not reopened.
 */
export async function follow(signal, route, { query, onOpen, onMessage, onError, onEnd }) {
  let delay = 250;
  while (!signal.aborted) {
    if (document.hidden) {
      await pause(signal);
      continue;
    }
    const attempt = new AbortController();
    const either = AbortSignal.any([signal, attempt.signal]);
    document.addEventListener("visibilitychange", () => attempt.abort(), { signal: either });
    const began = performance.now();
    const opened = () => {
      setConnected(true);
      onOpen?.();
    };
    try {
      await stream(route, { query, signal: either, onOpen: opened }, onMessage);
      if (onEnd) return onEnd();
    } catch (error) {
      if (either.aborted) continue;
      if (error.status === 0) setConnected(false);
      onError(error);
      delay = Math.max(delay, error.retryAfter ?? 0);
    } finally {
      attempt.abort();
    }
    if (performance.now() - began > 2 * LONGEST_RETRY_DELAY) delay = 250;
    await pause(signal, delay);
    delay = Math.min(2 * delay, LONGEST_RETRY_DELAY);
  }
}

/**
 * An element whose content is rendered again whenever a source changes.
 * @param {AbortSignal} signal
 * @param {Source[]} sources
 * @param {() => import("./dom.js").Content} render Must not contain other regions.
 * @returns {HTMLElement}
 */
export function region(signal, sources, render) {
  const element = h("div.region");
  const update = () => patch(element, render());
  for (const source of [...sources, clock]) source.addEventListener("change", update, { signal });
  update();
  return element;
}

/**
 * An element whose content is rebuilt, with a lifetime of its own, only when a key changes. For content with state,
 * such as a terminal.
 * @param {AbortSignal} signal
 * @param {Source} source
 * @param {() => unknown} keyOf
 * @param {(signal: AbortSignal) => Node | Node[]} build
 * @returns {HTMLElement}
 */
export function rebuilding(signal, source, keyOf, build) {
  const element = h("div.region");
  let current;
  source.observe(signal, () => {
    const key = keyOf();
    if (current && current.key === key) return;
    current?.lifetime.abort();
    current = { key, lifetime: new AbortController() };
    element.replaceChildren(...[build(AbortSignal.any([signal, current.lifetime.signal]))].flat().filter(Boolean));
  });
  return element;
}
