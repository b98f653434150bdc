// Unsaved edits. They outlive their view, so that neither a look at another key nor an expired token loses them.

/** @import { Entry } from "../api/store.js" */
/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Editable } from "../lib/editable.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { bytesOf } from "../api/store.js";
import { editable } from "../lib/editable.js";

/**
 * @typedef {{ index: number, bytes: Bytes }} Version A key that does not exist has the index 0.
 * @typedef {{ space: Space, key: Key, basis: Version, original: Editable, text: string }} Draft
 */

/** @type {Set<Draft>} */
const drafts = new Set();

/** @param {Entry | null} entry @returns {Version} */
export const versionOf = (entry) => ({
  index: entry?.update_index ?? 0,
  bytes: entry ? bytesOf(entry) : new Uint8Array(),
});

/** Writing a temporary value would also renew it, which is up to its owner. @param {Entry} entry */
export const isEditable = ({ kind, owner }) => kind === "value" && !owner;

/** @param {Space} space @param {Entry} entry */
export function startDraft(space, entry) {
  const basis = versionOf(entry);
  const original = editable(basis.bytes);
  drafts.add({ space, key: entry.key, basis, original, text: original.text });
}

/** @param {Space} space @param {Key} key */
export const findDraft = (space, key) => [...drafts].find((draft) => draft.space === space && draft.key === key);

/** @param {Draft} draft */
export const dropDraft = (draft) => drafts.delete(draft);

/** @param {Draft} draft */
export const isChanged = (draft) => draft.text !== draft.original.text;

addEventListener("beforeunload", (event) => {
  if ([...drafts].some(isChanged)) event.preventDefault();
});
