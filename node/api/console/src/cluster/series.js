// Turns samples into lines in a square of 100 by 100.

/** @import { History, Metric } from "../api/types.js" */

export const SPAN_MS = 15 * 60_000;

/** @param {History} history @param {number} time */
export const xOf = (history, time) => Math.max(0, 100 - (100 * (history.time_ms - time)) / SPAN_MS);

/**
 * The sample at a time, or else the latest one unless it is outdated.
 * @param {History} history
 * @param {number} [time]
 */
export function sampleAt({ samples, interval_ms, time_ms: now }, time) {
  if (time === undefined) return samples.findLast(({ time_ms }) => now - time_ms <= 4 * interval_ms);
  return samples.find(({ time_ms }) => Math.abs(time_ms - time) <= 0.6 * interval_ms);
}

/**
 * Splits a line where samples are missing, so that an outage does not look like steady traffic.
 * @param {History} history
 * @param {Metric} metric
 * @param {number} top The value at the upper edge.
 */
export function segments(history, metric, top) {
  /** @type {[x: number, y: number][][]} */
  const lines = [];
  let previous = -Infinity;
  for (const { time_ms, [metric]: value } of history.samples) {
    if (value === undefined) continue;
    if (time_ms - previous > 1.5 * history.interval_ms) lines.push([]);
    lines.at(-1)?.push([xOf(history, time_ms), 100 - (100 * value) / top]);
    previous = time_ms;
  }
  return lines;
}
