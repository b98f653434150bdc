// Decides what to offer a caller. The node enforces the rights.

/** @import { Caller, Group, Right } from "../api/types.js" */
/** @import { Key } from "./key.js" */
import { covers, keyOfText } from "./key.js";

/** @param {Right[]} rights @param {"read" | "write"} verb @param {number} group */
export function prefixes(rights, verb, group) {
  return rights
    .filter((right) => right[verb] && (right.groups?.includes(group) ?? true))
    .map((right) => keyOfText(right.prefix));
}

/** @param {Right[]} rights @param {"read" | "write"} verb @param {number} group @param {Key} key */
export const mayAccess = (rights, verb, group, key) =>
  prefixes(rights, verb, group).some((prefix) => covers(prefix, key));

/**
 * The readable prefixes that are not below another one, in order.
 * @param {Right[]} rights
 * @param {number} group
 */
export function readableRoots(rights, group) {
  const all = [...new Set(prefixes(rights, "read", group))].sort();
  return all.filter((prefix) => !all.some((other) => other !== prefix && covers(other, prefix)));
}

/** @param {Right[]} rights @param {Group[]} groups */
export const readableGroups = (rights, groups) => groups.filter(({ id }) => prefixes(rights, "read", id).length > 0);

/**
 * The parameter with which a caller acts for an owner, or nothing if it may not.
 * @param {Caller} caller
 * @param {string} owner
 */
export function actingFor({ owner_prefix, mode, may_act_for_owners }, owner) {
  // Identities have UUIDs of version 8, which enforced rules deny to callers without credentials.
  const isOwn = owner_prefix ? owner.startsWith(owner_prefix) : mode !== "enforce" || owner[12] !== "8";
  if (isOwn) return { owner };
  return may_act_for_owners ? { as_owner: owner } : undefined;
}
