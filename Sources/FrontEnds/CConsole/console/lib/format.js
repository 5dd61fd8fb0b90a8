// Converts between the API's values and text.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** @type {(count?: number) => string} A size such as `1.5 GiB`. */
export function bytes(count) {
  if (count === undefined) return "";
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), UNITS.length - 1);
  const value = count / 1024 ** power;
  return `${Number(value.toFixed(power > 0 && value < 100 ? 1 : 0))} ${UNITS[power]}`;
}

/** @type {(count: number) => string} A size that `parseSize` reads back without loss. */
export function exactSize(count) {
  const power = UNITS.findLastIndex((_, index) => count >= 1024 ** index && count % 1024 ** index === 0);
  return power > 0 ? `${count / 1024 ** power}${UNITS[power][0]}` : String(count);
}

/** @type {(milliseconds: number) => string} A duration such as `350 ms` or `2 h`. */
export function duration(milliseconds) {
  const seconds = milliseconds / 1000;
  if (seconds < 1) return `${Math.round(milliseconds)} ms`;
  if (seconds < 60) return `${Number(seconds.toFixed(seconds < 10 ? 1 : 0))} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/** @type {(timestamp: string) => string} A time such as `5 min ago` or `in 2 h`. */
export function relativeTime(timestamp) {
  const age = Date.now() - Date.parse(timestamp);
  if (Math.abs(age) < 10_000) return "just now";
  return age > 0 ? `${duration(age)} ago` : `in ${duration(-age)}`;
}

/** @type {(count: number, noun: string, nouns?: string) => string} A count with its noun. */
export function plural(count, noun, nouns = `${noun}s`) {
  return `${count.toLocaleString("en")} ${count === 1 ? noun : nouns}`;
}

/** @type {(identifier: string) => string} Turns `startFailed` into `start failed`. */
export function words(identifier) {
  return identifier.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
}

/** @type {(text: string) => string} Makes a message of the daemon begin like a sentence. */
export function capitalize(text) {
  return text.replace(/^(vm\b|.)/, (start) => start.toUpperCase());
}

/** @type {(path: string) => string} The last part of a path. */
export function baseName(path) {
  return path.split("/").findLast(Boolean) ?? "";
}

/** @type {(name: string) => string} Spells out the control characters with which one name could pass for another. */
export function printable(name) {
  return name.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => `\\u{${found.codePointAt(0).toString(16)}}`);
}

/** @type {(map?: Record<string, string>) => string[]} Each entry as `KEY=VALUE`, sorted. */
export function pairs(map = {}) {
  return Object.entries(map).map(([key, value]) => `${key}=${value}`).sort();
}

/** @type {(program?: {arguments: string[]}) => string} A command as it would be typed in a shell. */
export function commandLine(program) {
  const quote = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return (program?.arguments ?? []).map(quote).join(" ");
}

/** @type {(text: string) => number} Reads a size such as `512M` or `1.5 GiB`. */
export function parseSize(text) {
  const match = /^(\d+(?:\.\d+)?)\s*(?:([KMGTP])i?)?B?$/i.exec(text);
  if (!match) throw new Error("Write a size such as 512M or 2G.");
  return Math.round(Number(match[1]) * 1024 ** "BKMGTP".indexOf((match[2] ?? "B").toUpperCase()));
}

/** @type {(text: string) => string} Turns a duration such as `5m` into the API's form, `300s`. */
export function parseDuration(text) {
  const match = /^(\d+)\s*([smhd])$/.exec(text);
  if (!match) throw new Error("Write a duration such as 90s, 5m, 2h or 30d.");
  return `${match[1] * { s: 1, m: 60, h: 3600, d: 86400 }[match[2]]}s`;
}

/** @type {(text: string) => string[]} Splits at commas and white space. */
export function parseList(text) {
  return text.split(/[\s,]+/).filter(Boolean);
}

/** @type {(text: string) => Record<string, string>} Reads one `KEY=VALUE` per line. */
export function parsePairs(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  return Object.fromEntries(lines.map((line) => {
    const equals = line.indexOf("=");
    if (equals < 1) throw new Error("Write one KEY=VALUE per line.");
    return [line.slice(0, equals).trim(), line.slice(equals + 1)];
  }));
}

/** @type {(text: string) => {arguments: string[]}} Splits a command into words as a shell does, without expansion. */
export function parseCommand(text) {
  const result = [];
  let word = null;
  for (const [, space, single, double, escaped, plain] of text.matchAll(
    /(\s+)|'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)|([^\s'"\\]+)|./gs,
  )) {
    if (space) {
      if (word !== null) result.push(word);
      word = null;
      continue;
    }
    const part = single ?? double?.replace(/\\(["\\$`])/g, "$1") ?? escaped ?? plain;
    if (part === undefined) throw new Error("A quote is not closed.");
    word = (word ?? "") + part;
  }
  return { arguments: word === null ? result : [...result, word] };
}
