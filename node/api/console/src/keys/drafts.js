// Unsaved edits. They outlive their view, so that neither a look at another key nor an expired token loses them.

/** @import { Entry } from "../api/store.js" */
/** @import { Editable } from "../lib/editable.js" */
/** @import { Key } from "../lib/key.js" */
import { bytesOf } from "../api/store.js";
import { editable } from "../lib/editable.js";

/** @typedef {{ group: number, key: Key, index: number, original: Editable, text: string }} Draft */

/** @type {Set<Draft>} */
const drafts = new Set();

/** @param {number} group @param {Entry} entry */
export function startDraft(group, entry) {
  const original = editable(bytesOf(entry));
  drafts.add({ group, key: entry.key, index: entry.update_index, original, text: original.text });
}

/** @param {number} group @param {Key} key */
export const findDraft = (group, key) => [...drafts].find((draft) => draft.group === group && draft.key === key);

/** @param {Draft} draft */
export const dropDraft = (draft) => drafts.delete(draft);

/** @param {Draft} draft */
export const isChanged = (draft) => draft.text !== draft.original.text;

addEventListener("beforeunload", (event) => {
  if ([...drafts].some(isChanged)) event.preventDefault();
});
