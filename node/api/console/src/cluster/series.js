// Turns samples into lines in a square of 100 by 100.

/** @import { History, Sample } from "../api/types.js" */

export const SPAN_MS = 15 * 60_000;
/** A sample lists at most this many groups. */
const GROUPS_LISTED = 8;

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
 * @param {(sample: Sample) => number | undefined} read
 * @param {number} top The value at the upper edge.
 */
export function segments(history, read, top) {
  /** @type {[x: number, y: number][][]} */
  const lines = [];
  let previous = -Infinity;
  for (const sample of history.samples) {
    const [time_ms, value] = [sample.time_ms, read(sample)];
    if (value === undefined) continue;
    if (time_ms - previous > 1.5 * history.interval_ms) lines.push([]);
    lines.at(-1)?.push([xOf(history, time_ms), 100 - (100 * value) / top]);
    previous = time_ms;
  }
  return lines;
}

/**
 * The groups with the most operations, by number. The two that are busiest now are always among them, so that a new hot
 * spot shows at once.
 * @param {History} history
 * @param {number} count
 */
export function busiestGroups({ samples }, count) {
  /** @type {Map<number, number>} */
  const totals = new Map();
  for (const { group, per_second } of samples.flatMap((sample) => sample.busiest_groups ?? [])) {
    totals.set(group, (totals.get(group) ?? 0) + per_second);
  }
  const now =
    samples
      .at(-1)
      ?.busiest_groups?.slice(0, 2)
      .map(({ group }) => group) ?? [];
  const overall = [...totals].sort((a, b) => b[1] - a[1]).map(([group]) => group);
  return [...new Set([...now, ...overall])].slice(0, count).sort((a, b) => a - b);
}

/**
 * A group's rate, which is unknown if busier groups have filled the sample.
 * @param {Sample} sample
 * @param {number} id
 */
export function rateOfGroup({ busiest_groups: groups }, id) {
  return (
    groups?.find(({ group }) => group === id)?.per_second ?? (groups && groups.length < GROUPS_LISTED ? 0 : undefined)
  );
}
