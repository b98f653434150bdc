// Shows what an import changes.

/** @import { ImportChange, ImportResult, Keyspace } from "../api/types.js" */
/** @import { Change } from "../edit/change-list.js" */
/** @import { Key } from "../lib/key.js" */
import { bytesOf, keyOf } from "../api/store.js";
import { changeList } from "../edit/change-list.js";
import { number, size } from "../lib/format.js";
import { relativeTo } from "../lib/key.js";
import { prose } from "../ui/dom.js";
import { card, muted } from "../ui/layout.js";
import { banner, sentence } from "../ui/notice.js";

/** The order of rows: actions that lose data come first. */
const ORDER = ["removed", "changed", "moved", "collapsed", "created"];

/** @param {ImportResult} result */
export function summary({ created, changed, same, kept, moved, removed }) {
  return Object.entries({ created, changed, same, ...(kept && { kept }), ...(moved && { moved }), removed })
    .map(([action, count]) => `${number(count)} ${action}`)
    .join(", ");
}

/** @param {Key} directory @param {ImportResult} result */
export function preview(directory, { changes, notes, created, changed, moved, removed }) {
  const rows = changes.toSorted((a, b) => ORDER.indexOf(a.action) - ORDER.indexOf(b.action));
  const list = changeList("Action", "Before", "After");
  list.add(rows.map((row) => toChange(directory, row)));
  const total = created + changed + moved + removed;
  const cut = total > rows.length && muted(`${number(rows.length)} of ${number(total)}`);
  return [...notes.map((note) => banner("warning", sentence(note))), total > 0 && card("Changes", cut, list.element)];
}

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

/** @param {Key} directory @param {ImportChange} change @returns {Change} */
function toChange(directory, change) {
  const { action, old, value, value_base64 } = change;
  const key = keyOf(change);
  const row = { label: action, key, name: relativeTo(directory, key) };
  if (action === "moved") return { ...row, before: "value", after: "directory, with the value in %value" };
  const before = old ? bytesOf(old) : "directory";
  const after = (value ?? value_base64) === undefined ? "directory" : bytesOf(change);
  return { ...row, before: action === "created" ? undefined : before, after: action === "removed" ? undefined : after };
}
