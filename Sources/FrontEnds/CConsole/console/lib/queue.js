// Spreads many calls out, to stay within the browser's connections and the daemon's rate limits.

const CONCURRENCY = 2;
/** The least time that a call holds its place, in milliseconds. That makes 40 calls a second. */
const SPACING = 50;
const MOST_REPEATS = 3;

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

async function repeatWhileLimited(call) {
  for (let repeats = 0; ; repeats++) {
    try {
      return await call();
    } catch (error) {
      if (error.status !== 429 || repeats === MOST_REPEATS) throw error;
      await sleep(error.retryAfter);
    }
  }
}

/** @type {() => (call: () => Promise<any>, signal?: AbortSignal) => Promise<any>} Its result enqueues a call. */
export function createQueue() {
  const waiting = [];
  let workers = 0;

  async function work() {
    workers += 1;
    while (waiting.length > 0) {
      const { call, signal, resolve, reject } = waiting.shift();
      if (signal?.aborted) reject(signal.reason);
      else await Promise.all([repeatWhileLimited(call).then(resolve, reject), sleep(SPACING)]);
    }
    workers -= 1;
  }

  return (call, signal) => new Promise((resolve, reject) => {
    waiting.push({ call, signal, resolve, reject });
    if (workers < CONCURRENCY) work();
  });
}
