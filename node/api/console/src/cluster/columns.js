// Folds any number of groups or shards into the columns that fit the screen, without hiding a problem.

/** @import { Group, Replica, Status } from "../api/types.js" */
import { range, roundUp } from "../lib/numbers.js";

/**
 * @typedef {typeof MARKS[number]} Mark
 * @typedef {Group & { keyspace: string, number?: number }} Shard The catalog counts as a shard without a number.
 * @typedef {object} Column
 * @property {string} name
 * @property {string | number} label
 * @property {string} [keyspace] Set if the label is the number of a shard.
 * @property {number} first
 * @property {number} last
 * @property {Group["state"]} state The state of the column's worst group.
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
export const COLUMNS_MIN = 5;
export const URGENCY = { ok: 0, degraded: 1, unavailable: 2 };

/** @template {Group} G @param {G[]} groups */
export const worstFirst = (groups) => groups.toSorted((a, b) => URGENCY[b.state] - URGENCY[a.state]);

/** The groups in a range like "201-400", or all if it contains none. @param {Group[]} groups */
export function groupsInRange(groups, text = "") {
  const [first = 0, last = first] = text.split("-").map(Number);
  const chosen = groups.filter(({ id }) => id >= first && id <= last);
  return chosen.length > 0 ? chosen : groups;
}

/** The shards of the keyspaces that are ready, and then the catalog. @param {Status} status @returns {Shard[]} */
export function shardsOf({ keyspaces = [], catalog }) {
  const shards = keyspaces
    .filter(({ state }) => state === "ready")
    .flatMap(({ name, shards }) => shards.map((shard, number) => ({ ...shard, keyspace: name, number })));
  return catalog ? [...shards, { ...catalog, keyspace: "Catalog" }] : shards;
}

/** @param {Shard} shard */
export const shardName = ({ keyspace, number }) => (number === undefined ? keyspace : `${keyspace}/${number}`);

/** The shards between two ids, which are not in order; all if an end is gone. @param {Shard[]} shards */
export function shardsInRange(shards, text = "") {
  const [first, last] = ends(text.split("-").map((end) => shards.findIndex(({ id }) => id === Number(end))));
  return first >= 0 && last >= first ? shards.slice(first, last + 1) : shards;
}

/** @param {Group[]} groups @param {number} columnsMax @returns {Column[]} */
export function toColumns(groups, columnsMax) {
  return fold(groups, columnsMax).map((part) => {
    const column = toColumn(part);
    return {
      ...column,
      label: column.first,
      name: rangeName(
        "Group",
        part.map(({ id }) => id),
      ),
    };
  });
}

/**
 * Folds shards into columns. A column has either shards of one keyspace, or whole keyspaces.
 * @param {Shard[]} shards
 * @param {number} columnsMax
 * @returns {Column[]}
 */
export function toShardColumns(shards, columnsMax) {
  const keyspaces = byKeyspace(shards);
  if (shards.length <= columnsMax || keyspaces.length === 1) {
    return fold(shards, columnsMax).map((part) => {
      const [{ keyspace, number }] = ends(part);
      const numbers = part.map(({ number }) => number);
      const name = number === undefined ? keyspace : `${rangeName("Shard", numbers)} of ${keyspace}`;
      return { ...toColumn(part), keyspace, label: number ?? "–", name };
    });
  }
  // Names are wider than numbers.
  return fold(keyspaces, Math.max(COLUMNS_MIN, Math.ceil(columnsMax / 2))).map((part) => {
    const names = part.flat().map(({ keyspace }) => keyspace);
    return { ...toColumn(part.flat()), label: ends(names)[0], name: [...new Set(ends(names))].join(" to ") };
  });
}

/** The runs of neighbours with the same keyspace. @template {{ keyspace?: string }} T @param {T[]} items */
export function byKeyspace(items) {
  const starts = range(0, items.length).filter((at) => items[at]?.keyspace !== items[at - 1]?.keyspace);
  return starts.map((start, at) => items.slice(start, starts[at + 1]));
}

/** @template T @param {T[]} items @param {number} partsMax */
function fold(items, partsMax) {
  const each = roundUp(Math.ceil(items.length / partsMax));
  return range(0, Math.ceil(items.length / each)).map((at) => items.slice(at * each, (at + 1) * each));
}

/** @template T @param {T[]} items At least one. */
const ends = (items) => /** @type {[T, T]} */ ([items[0], items.at(-1)]);

/** @param {string} noun @param {unknown[]} numbers */
const rangeName = (noun, numbers) =>
  numbers.length === 1 ? `${noun} ${numbers[0]}` : `${noun}s ${ends(numbers).join(" to ")}`;

/** @param {Group[]} groups @returns {Omit<Column, "name" | "label">} */
function toColumn(groups) {
  /** @type {Column["replicas"]} */
  const replicas = new Map();
  for (const replica of groups.flatMap((group) => group.replicas)) {
    if (!replicas.has(replica.node)) replicas.set(replica.node, []);
    replicas.get(replica.node)?.push(replica);
  }
  const [first, last] = ends(groups.map(({ id }) => id));
  return { first, last, state: worstFirst(groups)[0]?.state ?? "ok", replicas };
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
