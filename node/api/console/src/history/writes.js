// The table of a history: a heading for each write with who, when and why, and a row for each key that it has changed.
// A large write has one row, which opens to a table of its own.

/** @import { Store } from "../api/store.js" */
/** @import { KeyChange } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { HistorySearch } from "./search.js" */
import { keyOf } from "../api/store.js";
import { changeList } from "../edit/change-list.js";
import { dateTime } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { labelParts } from "../lib/label.js";
import { partitionOf } from "../lib/space.js";
import { timeSince } from "../ui/clocks.js";
import { button, h } from "../ui/dom.js";
import { showLabel } from "../ui/label.js";
import { muted } from "../ui/layout.js";
import { foldedWrite } from "./folded.js";
import { toRow } from "./rows.js";
import { idOf } from "./search.js";

/**
 * @param {Store} store
 * @param {Key} key The key whose history this is.
 * @param {object} options
 * @param {boolean} options.isWhole Whether each write offers to restore the whole directory.
 * @param {HistorySearch} options.search Unfolds writes.
 * @param {(key: Key, change: KeyChange) => void} options.restore
 * @param {AbortSignal} signal
 */
export function writeList(store, key, { isWhole, search, restore }, signal) {
  const list = keyList();
  let lastWrite = "";

  /** @param {string} label @param {Key} restored @param {KeyChange} change */
  function restoreButton(label, restored, change) {
    const title = `Shows how to make ${showKey(restored) || "all keys"} as before this change`;
    return store.may("write", restored) && button(label, () => restore(restored, change), { title, class: "restore" });
  }

  function keyList() {
    const { element, add, addWide } = changeList("Change", "Before", "After", "Action");
    /** @param {KeyChange} change */
    function addKey(change) {
      const hasPast = !change.before.gap && change.before.kind !== "absent";
      add([{ ...toRow(key, change), button: hasPast && restoreButton("Restore", keyOf(change), change) }]);
    }
    return { element, add: addKey, addWide };
  }

  /** @param {KeyChange} change @param {Key | undefined} scope */
  function heading(change, scope) {
    const { time_ms, index, author, reason, folded } = change;
    const when = [h("strong", {}, dateTime(time_ms)), muted([timeSince(time_ms), " ago"])];
    const parts = labelParts(author);
    const who = h("span", { class: "author" }, parts.length > 0 ? showLabel(parts) : "unknown caller");
    const facts = h("p", { class: "bar" }, when, who, muted(`index ${index}`));
    const isDirectory = Boolean(folded) || keyOf(change) !== key || change.before.kind === "dir";
    const label = scope === key ? "Restore directory" : "Restore partition";
    return h(
      "div",
      { class: "bar" },
      h("div", { class: "grow" }, facts, reason && h("p", { class: "reason" }, h("bdi", {}, reason))),
      isWhole && isDirectory && scope !== undefined && restoreButton(label, scope, change),
    );
  }

  /** @param {KeyChange} change */
  function add(change) {
    const { folded } = change;
    // A folded write can span partitions, which cannot be restored together.
    const scope = store.isAbovePartitions(key) ? partitionOf(keyOf(folded ?? change), store.depth) : key;
    const write = JSON.stringify([idOf(change), scope]);
    if (write !== lastWrite) list.addWide("group", heading(change, scope));
    lastWrite = write;
    if (folded) list.addWide("folded", foldedWrite(change, folded, search.unfold(change), keyList(), signal));
    else list.add(change);
  }

  return { element: list.element, add };
}
