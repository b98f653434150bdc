// The rates of a keyspace, and its limits.

/** @import { Keyspace, Rates } from "../api/types.js" */
import { number, size } from "../lib/format.js";

/** @param {Rates} rates */
function describe({ operations_per_second: operations, bytes_per_second: bytes }) {
  const parts = [operations !== undefined && `${number(operations)} ops/s`, bytes !== undefined && `${size(bytes)}/s`];
  return parts.filter(Boolean).join(", ");
}

/** The rate on all nodes together. @param {Rates} keyspace */
export const rateOf = (keyspace) => describe(keyspace) || "–";

/** @param {Pick<Keyspace, "rate_limits" | "is_paced">} keyspace */
export function rateLimitOf({ rate_limits, is_paced }) {
  const limits = describe(rate_limits ?? {}) || "none";
  return is_paced ? `${limits} (throttled)` : limits;
}

/**
 * The keyspaces with the most operations and the most bytes, and those at a limit.
 * @template {Rates & Pick<Keyspace, "is_paced">} K
 * @param {K[]} keyspaces
 */
export function busiest(keyspaces) {
  const operations = Math.max(1, ...keyspaces.map((it) => it.operations_per_second ?? 0));
  const bytes = Math.max(1, ...keyspaces.map((it) => it.bytes_per_second ?? 0));
  return new Set(
    keyspaces.filter((it) => it.is_paced || it.operations_per_second === operations || it.bytes_per_second === bytes),
  );
}
