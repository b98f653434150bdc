// Undoes a save of this tab, as long as no other write has followed it.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { bytesOf } from "../api/store.js";
import { showKey } from "../lib/key.js";
import { ask } from "../ui/dialog.js";
import { track } from "../ui/outcomes.js";
import { diffCard } from "./diff-view.js";
import { reasonField } from "./reason.js";

/** @typedef {{ space: Space, key: Key, index: number, replaced: Bytes }} Save */

const SAVES_MAX = 20;

/** @type {Save[]} Only in memory, because values may be secret. */
let saves = [];

/** @param {Save} save */
export function rememberSave(save) {
  saves = [...saves.filter(({ space, key }) => space !== save.space || key !== save.key), save].slice(-SAVES_MAX);
}

/** The save that has written this version. @param {Space} space @param {Entry} entry */
export const findSave = (space, { key, update_index }) =>
  saves.find((save) => save.space === space && save.key === key && save.index === update_index);

/** Returns whether the value was restored. @param {Store} store @param {Entry} entry @param {AbortSignal} signal */
export async function askToUndo(store, entry, signal) {
  const save = findSave(store.space, entry);
  if (!save) return false;
  const { space, key } = save;
  const content = diffCard("Back to the previous value", key, bytesOf(entry), save.replaced);
  const reason = reasonField(store);
  if (!(await ask({ title: `Undo your last save of ${showKey(key)}?`, space, content, reason, yes: "Undo" }, signal)))
    return false;
  const task = { space, key, doing: "Undoing the save of", done: "Undid the save of" };
  await track(task, store.put(key, save.replaced, save.index, reason.query()), signal);
  saves = saves.filter((other) => other !== save);
  return true;
}
