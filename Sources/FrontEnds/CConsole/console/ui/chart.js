// Line charts of usage samples.

import { h, svg } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { poll } from "../lib/live.js";

const [WIDTH, HEIGHT] = [300, 100];

/** @typedef {{name: string, points: [number, number][]}} Series Its points are times and values. */

/** The rate per second of a counter. An interval in which the counter restarted has no point. */
function rate(samples, counter, scale = 1) {
  return samples.slice(1).flatMap((sample, index) => {
    const [at, before] = [Date.parse(sample.at), samples[index]];
    const [seconds, growth] = [(at - Date.parse(before.at)) / 1000, sample[counter] - before[counter]];
    return seconds > 0 && growth >= 0 ? [[at, (growth / seconds) * scale]] : [];
  });
}

function clockTime(milliseconds) {
  return new Date(milliseconds).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
}

/** @type {(title: string, series: Series[], format: (value: number) => string, least: number) => HTMLElement} */
function chart(title, series, format, least) {
  const points = series.flatMap((one) => one.points);
  const times = points.map(([at]) => at);
  const [start, end] = [Math.min(...times), Math.max(...times)];
  const highest = Math.max(...points.map(([, value]) => value));
  const top = highest <= least ? least : least * 2 ** Math.ceil(Math.log2(highest / least));
  const place = ([at, value]) =>
    `${(((at - start) / (end - start)) * WIDTH).toFixed(1)},${(HEIGHT - (value / top) * HEIGHT).toFixed(1)}`;
  const line = (one, index) => {
    const outline = one.points.map(place).join(" ");
    return svg("g", { class: `series-${index}` },
      svg("polygon", { points: `0,${HEIGHT} ${outline} ${WIDTH},${HEIGHT}` }),
      svg("polyline", { points: outline }));
  };
  const latest = (one, index) => one.points.length > 0 &&
    h("span", { class: series.length > 1 && `legend series-${index}` }, `${one.name} ${format(one.points.at(-1)[1])}`);
  const plot = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": title };
  return h("figure.chart",
    h("figcaption", h("span.muted", title), h("div.latest", series.map(latest))),
    end > start
      ? [h("div.axis", format(top)), svg("svg", plot, series.map(line)),
        h("div.axis", h("span", clockTime(start)), h("span", clockTime(end)))]
      : h("div.chart-waiting", "Collecting samples…"));
}

/**
 * Charts of CPU and memory and, for a VM, of disk and network traffic.
 * @param {object[]} samples Oldest first.
 * @param {{cpus: number, memory: number, hasTraffic?: boolean}} size Sets the scales.
 * @returns {HTMLElement}
 */
export function usageCharts(samples, { cpus, memory, hasTraffic }) {
  const perSecond = (value) => `${bytes(value)}/s`;
  const traffic = (title, counters) => chart(
    title, Object.entries(counters).map(([name, key]) => ({ name, points: rate(samples, key) })), perSecond, 1024);
  // A VMM's own threads can take it beyond its vCPUs.
  const cpu = rate(samples, "cpuNanoseconds", 100 / 1e9 / cpus).map(([at, value]) => [at, Math.min(value, 100)]);
  const resident = samples.map((sample) => [Date.parse(sample.at), sample.memoryBytes]);
  return h("div.charts",
    chart("CPU", [{ name: "", points: cpu }], (value) => `${Math.round(value)}%`, 100),
    chart("Memory", [{ name: "", points: resident }], bytes, memory),
    hasTraffic && traffic("Disk", { read: "diskReadBytes", write: "diskWrittenBytes" }),
    hasTraffic && traffic("Network", { in: "receivedBytes", out: "sentBytes" }));
}

/**
 * Collects the usage samples of the last hour.
 * @param {AbortSignal} signal
 * @param {(isFirst: boolean) => Promise<object[]>} load Returns samples, oldest first. Known ones are skipped.
 * @returns {import("../lib/live.js").Source}
 */
export function pollSamples(signal, load) {
  let samples = [];
  const sinceNewest = (sample) => Date.parse(sample.at) - Date.parse(samples.at(-1).at);
  return poll(signal, async () => {
    for (const sample of await load(samples.length === 0)) {
      // Rates over shorter intervals are mostly noise.
      if (samples.length === 0 || sinceNewest(sample) >= 1000) samples.push(sample);
    }
    samples = samples.filter((sample) => sinceNewest(sample) >= -3_600_000);
    return samples;
  }, () => (samples.length < 3 ? 1200 : 5000));
}
