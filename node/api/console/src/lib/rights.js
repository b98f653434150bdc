// Decides which actions to offer a caller. The node enforces the rights.

/** @import { Caller, Right, Status } from "../api/types.js" */
/** @import { Key } from "./key.js" */
/** @import { Space } from "./space.js" */
import { covers, keyOfText } from "./key.js";
import { spacesOf } from "./space.js";

/** A right without a list covers all groups, but no keyspace. @param {Right} right @param {Space} space */
function appliesTo({ groups, keyspaces = [] }, space) {
  if (typeof space === "number") return groups?.includes(space) ?? true;
  return keyspaces.includes(space) || keyspaces.includes("*");
}

/** @param {Right[]} rights @param {"read" | "write"} verb @param {Space} space */
export function prefixes(rights, verb, space) {
  return rights.filter((right) => right[verb] && appliesTo(right, space)).map((right) => keyOfText(right.prefix));
}

/** @param {Right[]} rights @param {"read" | "write"} verb @param {Space} space @param {Key} key */
export const mayAccess = (rights, verb, space, key) =>
  prefixes(rights, verb, space).some((prefix) => covers(prefix, key));

/**
 * The readable prefixes that are not below another one, in order.
 * @param {Right[]} rights
 * @param {Space} space
 */
export function readableRoots(rights, space) {
  const all = [...new Set(prefixes(rights, "read", space))].sort();
  return all.filter((prefix) => !all.some((other) => other !== prefix && covers(other, prefix)));
}

/** @param {Right[]} rights @param {Status} status */
export const readableSpaces = (rights, status) =>
  spacesOf(status).filter(({ id }) => prefixes(rights, "read", id).length > 0);

/**
 * The parameter with which a caller acts for an owner, or undefined if the caller may not.
 * @param {Caller} caller
 * @param {string} owner
 */
export function actingFor({ owner_prefix, mode, may_act_for_owners }, owner) {
  // The owner ids of identities are UUIDs of version 8, which enforced rules deny to callers without credentials.
  const isOwn = owner_prefix ? owner.startsWith(owner_prefix) : mode !== "enforce" || owner[12] !== "8";
  if (isOwn) return { owner };
  return may_act_for_owners ? { as_owner: owner } : undefined;
}
