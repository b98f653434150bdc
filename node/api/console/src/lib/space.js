// Keys are in a keyspace or in a numbered group. The console calls either a space.

/** @import { Group, Keyspace, Status } from "../api/types.js" */
/** @import { Key } from "./key.js" */
import { plural, size } from "./format.js";
import { pathTo, showKey } from "./key.js";
import { sum } from "./numbers.js";

/**
 * @typedef {string | number} Space The name of a keyspace, or the id of a group.
 * @typedef {{ id: Space } & Pick<Group, "state" | "keys" | "temporary">} SpaceStatus
 */

/** @param {Space} space */
export const kindOf = (space) => (typeof space === "string" ? "keyspace" : "group");

/** @param {Space} space */
export const titleOf = (space) => `${typeof space === "string" ? "Keyspace" : "Group"} ${space}`;

/** @param {Space} space */
export const shortName = (space) => (typeof space === "string" ? space : `g${space}`);

/** Like "app.db in keyspace config". @param {Space} space @param {Key} key */
export const placeOf = (space, key) => `${key && `${showKey(key)} in `}${kindOf(space)} ${space}`;

/** The file name of a download, like "config-app.db". @param {Space} space @param {Key} key */
export const fileNameOf = (space, key) => shortName(space) + (key && `-${showKey(key)}`);

/** A name that differs for the keyspace "7" and the group 7. @param {Space} space */
export const uniqueName = (space) => (typeof space === "string" ? `@${space}` : `${space}`);

/** The keyspaces that are ready, and then the groups. @param {Status} status @returns {SpaceStatus[]} */
export function spacesOf({ keyspaces = [], groups }) {
  const summary = (/** @type {Keyspace} */ { name, health, shards }) => ({
    id: name,
    state: health,
    keys: sum(shards, (shard) => shard.keys),
    temporary: sum(shards, (shard) => shard.temporary),
  });
  return [...keyspaces.filter(({ state }) => state === "ready").map(summary), ...groups];
}

/**
 * The keyspaces whose name contains a text, and the groups whose id begins with it. Exact matches come first.
 * @param {SpaceStatus[]} spaces
 * @param {string} typed
 */
export function findSpaces(spaces, typed) {
  const text = typed.trim().toLowerCase();
  const digits = text.replace(/^g(roup)? ?/, "");
  const rank = (/** @type {SpaceStatus} */ { id }) => (id === text || id === Number(digits) ? 0 : 1);
  return spaces
    .filter(({ id }) => (typeof id === "string" ? id.includes(text) : String(id).startsWith(digits)))
    .sort((a, b) => rank(a) - rank(b));
}

/** Like "2 keyspaces and 1 group". @param {{ space: Space }[]} items */
export function countSpaces(items) {
  const count = (/** @type {string} */ kind) => items.filter(({ space }) => kindOf(space) === kind).length;
  return ["keyspace", "group"]
    .filter(count)
    .map((kind) => plural(count(kind), kind))
    .join(" and ");
}

/** The partition of a key, or undefined if the key is above the partitions. @param {Key} key @param {number} depth */
export const partitionOf = (key, depth) => ["", ...pathTo(key)][depth];

/** @param {number} depth */
export const partitionRule = (depth) =>
  `In this keyspace, the first ${depth === 1 ? "segment of a key is" : `${depth} segments of a key are`} its partition.`;

/** @param {Keyspace} keyspace */
export const usageOf = ({ used_bytes, quota_bytes }) =>
  quota_bytes ? `${size(used_bytes)} of ${size(quota_bytes)}` : `${size(used_bytes)}, no quota`;

/** @type {Space | undefined} */
let lastSpace;

/** @param {Space | undefined} space The space of the page that is shown, if it has one. */
export function rememberSpace(space) {
  lastSpace = space ?? lastSpace;
}

/**
 * The space that a page preselects: the one that the user was last in, or else the first that seems to be in use.
 * @param {Pick<SpaceStatus, "id" | "keys">[]} spaces
 */
export function preselectedSpace(spaces) {
  const first = spaces.find(({ id, keys }) => typeof id === "string" || keys) ?? spaces[0];
  return (spaces.find(({ id }) => id === lastSpace) ?? first)?.id;
}
