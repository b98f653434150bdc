// Unsaved edits, and their pending saves. They outlive their view, so that neither opening another key nor an expired
// token loses the text or the result.

/** @import { Entry, Query, Store } from "../api/store.js" */
/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Editable } from "../lib/editable.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { bytesOf } from "../api/store.js";
import { editable } from "../lib/editable.js";
import { mayHaveHappened } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { askBeforeUnload } from "../ui/unload.js";
import { rememberSave } from "./undo.js";

/**
 * @typedef {{ index: number, bytes: Bytes }} Version A key that does not exist has the index 0.
 *
 * @typedef {object} Draft
 * @property {Space} space
 * @property {Key} key
 * @property {Version} basis
 * @property {Editable} original
 * @property {string} text
 * @property {string} [reason] The reason as it was last typed, for another try.
 * @property {boolean} [isSaving] After a success, this stays until the draft is dropped.
 * @property {unknown} [failure] The error of the last save.
 * @property {{ text: string, bytes: Bytes }} [unconfirmed] The last save whose outcome is unknown.
 * @property {() => void} [onSaveEnd] Set by the latest editor of the draft.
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

/**
 * @param {Store} store
 * @param {Draft} draft
 * @param {{ bytes: Bytes, over: Version, query: Query }} save
 * @param {AbortSignal} view
 */
export async function saveDraft(store, draft, { bytes, over, query }, view) {
  const { space, key, text } = draft;
  draft.isSaving = true;
  draft.failure = undefined;
  try {
    const write = store.put(key, bytes, over.index, { ...query, parents: !over.index });
    const index = await track({ space, key, doing: "Saving", done: "Saved" }, write, view);
    if (over.index) rememberSave({ space, key, index, replaced: over.bytes });
  } catch (error) {
    draft.isSaving = false;
    draft.failure = error;
    if (mayHaveHappened(error)) draft.unconfirmed = { text, bytes };
  }
  draft.onSaveEnd?.();
}

askBeforeUnload(() => [...drafts].some(isChanged));
