// Shows what an import changes.

/** @import { ImportChange, ImportResult, Keyspace } from "../api/types.js" */
/** @import { PreviewRow } from "../edit/change-preview.js" */
/** @import { Key } from "../lib/key.js" */
import { bytesOf, keyOf } from "../api/store.js";
import { number, size } from "../lib/format.js";
import { relativeTo } from "../lib/key.js";
import { prose } from "../ui/dom.js";
import { banner } from "../ui/notice.js";

/** The order of rows: actions that lose data come first. */
const ORDER = ["removed", "changed", "moved", "collapsed", "created"];

/** @param {ImportResult} result */
export function summary({ created, changed, same, kept, moved, removed }) {
  return Object.entries({ created, changed, same, ...(kept && { kept }), ...(moved && { moved }), removed })
    .map(([action, count]) => `${number(count)} ${action}`)
    .join(", ");
}

/** @param {PreviewRow} row */
export const rank = ({ label }) => ORDER.indexOf(label);

/** Warns if the import exceeds the quota. @param {Keyspace | undefined} keyspace @param {ImportResult} result */
export function quotaWarning(keyspace, { growth_bytes, freed_bytes }) {
  if (!keyspace?.quota_bytes) return undefined;
  const free = Math.max(0, keyspace.quota_bytes - keyspace.used_bytes);
  const needed = growth_bytes - freed_bytes;
  const text =
    `This import needs about ${size(needed)}, but only ${size(free)} of the quota of ${size(keyspace.quota_bytes)} ` +
    "is free, so the keyspace will refuse further data. Remove keys first, or raise the quota with " +
    `\`dtkv keyspace set ${keyspace.name} --quota\`.`;
  return needed > free ? banner("warning", prose(text)) : undefined;
}

/** @param {Key} directory @param {ImportChange} change @returns {PreviewRow} */
export function toRow(directory, change) {
  const { action, old, value, value_base64 } = change;
  const key = keyOf(change);
  const row = { label: action, key, except: key, name: relativeTo(directory, key) };
  if (action === "moved") return { ...row, before: "value", after: "directory, with the value in %value" };
  const before = old ? bytesOf(old) : "directory";
  const after = (value ?? value_base64) === undefined ? "directory" : bytesOf(change);
  return { ...row, before: action === "created" ? undefined : before, after: action === "removed" ? undefined : after };
}
