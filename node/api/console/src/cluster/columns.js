// Folds any number of groups into the columns that fit the screen, without hiding a problem.

/** @import { Group, Replica } from "../api/types.js" */
import { range, roundUp } from "../lib/numbers.js";

/**
 * @typedef {typeof MARKS[number]} Mark
 * @typedef {object} Column
 * @property {number} first
 * @property {number} last
 * @property {Group["state"]} state That of its worst group.
 * @property {Map<number, Replica[]>} replicas By node.
 */

/** From the least to the most important. */
export const MARKS = /** @type {const} */ ([
  "follower",
  "learner",
  "leader",
  "lagging",
  "away",
  "stopped",
  "disputed",
  "damaged",
]);
const URGENCY = { ok: 0, degraded: 1, unavailable: 2 };

/** @param {Group[]} groups */
export const worstFirst = (groups) => groups.toSorted((a, b) => URGENCY[b.state] - URGENCY[a.state]);

/** Returns all groups if the range, like "201-400", contains none. @param {Group[]} groups */
export function groupsInRange(groups, text = "") {
  const [first = 0, last = first] = text.split("-").map(Number);
  const chosen = groups.filter(({ id }) => id >= first && id <= last);
  return chosen.length > 0 ? chosen : groups;
}

/** @param {Group[]} groups @param {number} columnsMax */
export function toColumns(groups, columnsMax) {
  const each = roundUp(Math.ceil(groups.length / columnsMax));
  return range(0, Math.ceil(groups.length / each)).map((at) => toColumn(groups.slice(at * each, (at + 1) * each)));
}

/** @param {Group[]} groups @returns {Column} */
function toColumn(groups) {
  /** @type {Column["replicas"]} */
  const replicas = new Map();
  for (const replica of groups.flatMap((group) => group.replicas)) {
    if (!replicas.has(replica.node)) replicas.set(replica.node, []);
    replicas.get(replica.node)?.push(replica);
  }
  const ids = groups.map(({ id }) => id);
  return { first: Math.min(...ids), last: Math.max(...ids), state: worstFirst(groups)[0]?.state ?? "ok", replicas };
}

/** @param {Replica} replica @returns {Mark} */
export function markOf({ state, role, integrity }) {
  if (integrity === "damaged" || integrity === "disputed") return integrity;
  return state === "ok" ? role : state;
}

/** How many replicas have each mark, the most important first. @param {Replica[]} replicas */
export function tally(replicas) {
  const marks = replicas.map(markOf);
  return MARKS.map((mark) => ({ mark, count: marks.filter((other) => other === mark).length }))
    .filter(({ count }) => count > 0)
    .reverse();
}
