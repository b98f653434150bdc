// Names owners, and filters entries by them. A label is text that a client has chosen.

/** @import { KeyNode } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { indexOfPart, keyOfText, parentOf } from "../lib/key.js";
import { labelText } from "../lib/label.js";
import { uniqueName } from "../lib/space.js";

/** @typedef {Pick<KeyNode, "owner" | "owner_label">} Labelled */

/** @param {Labelled} entry */
export const ownerName = ({ owner = "", owner_label }) => labelText(owner_label) || owner;

/** A text needs this many digits to match ids. Shorter ones, like "db", would match by chance. */
const ID_DIGITS_MIN = 6;

/**
 * The entries whose key or owner contains a text. A lock keeps its whole queue, which shows who waits for whom.
 * @template {Labelled & Pick<KeyNode, "key" | "kind"> & { space: Space }} T
 * @param {T[]} entries
 * @param {Key} text
 */
export function matching(entries, text) {
  if (!text) return entries;
  const keyOf = (/** @type {T} */ { key, kind }) => (kind === "lock_entry" ? parentOf(key) : key);
  const placeOf = (/** @type {T} */ entry) => `${uniqueName(entry.space)} ${keyOf(entry)}`;
  /** @param {T} entry */
  function isMatch(entry) {
    const id = text.length >= ID_DIGITS_MIN ? entry.owner : "";
    const parts = [keyOf(entry), id, ...Object.values(entry.owner_label ?? {}).map(keyOfText)];
    return parts.some((part = "") => indexOfPart(part, text) >= 0);
  }
  const places = new Set(entries.filter(isMatch).map(placeOf));
  return entries.filter((entry) => places.has(placeOf(entry)));
}
