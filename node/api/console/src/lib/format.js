// Numbers and times as people read them.

import { clamp } from "./numbers.js";

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
// Swedish has the order of ISO 8601.
const localTime = new Intl.DateTimeFormat("sv-SE", { dateStyle: "short", timeStyle: "medium" });
const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];

/** @param {number} value */
export const number = (value) => (value < 100 ? threeDigits : whole).format(value);

/** @param {number} count @param {string} one */
export const plural = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;

/** @param {number} bytes */
export function size(bytes) {
  const power = clamp(Math.floor(Math.log2(bytes) / 10), 0, SIZES.length - 1);
  return `${number(bytes / 1024 ** power)} ${SIZES[power]}`;
}

/** @param {number} ms */
export const latency = (ms) => (ms < 1000 ? `${number(ms)} ms` : `${number(ms / 1000)} s`);

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours >= 24) return `${number(Math.floor(hours / 24))}d ${hours % 24}h`;
  if (hours > 0) return `${hours}h ${minutes % 60}m`;
  return minutes > 0 ? `${minutes}m ${seconds % 60}s` : `${seconds}s`;
}

/** The local time with its offset from UTC, as the command line reads it. @param {number} ms */
export function dateTime(ms) {
  const minutes = -new Date(ms).getTimezoneOffset();
  const offset = [Math.abs(minutes) / 60, Math.abs(minutes) % 60].map((part) =>
    String(Math.floor(part)).padStart(2, "0"),
  );
  return `${localTime.format(ms)} ${minutes < 0 ? "-" : "+"}${offset.join(":")}`;
}

/** Like "Europe/Berlin". */
export const timeZone = localTime.resolvedOptions().timeZone;

/** @param {Record<"created" | "changed" | "removed", number>} counts */
export const changeCounts = ({ created, changed, removed }) =>
  `${number(created)} created, ${number(changed)} changed, ${number(removed)} removed`;

/**
 * A dash stands for a number that is not known.
 * @param {number | undefined} value
 * @param {(value: number) => string} format
 */
export const optional = (value, format) => (value === undefined ? "–" : format(value));
