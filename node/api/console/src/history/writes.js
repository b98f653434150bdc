// The table of a history: a heading for each write with who, when and why, and a row for each key that it has changed.

/** @import { Store } from "../api/store.js" */
/** @import { KeyChange } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { keyOf } from "../api/store.js";
import { changeList } from "../edit/change-list.js";
import { dateTime } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { partitionOf } from "../lib/space.js";
import { timeSince } from "../ui/clocks.js";
import { button, h } from "../ui/dom.js";
import { muted } from "../ui/layout.js";
import { toRow } from "./rows.js";

/** @param {KeyChange} change */
export function authorOf({ author: { identity, name, host } = {} }) {
  const who = identity && name ? `${identity} (${name})` : (identity ?? name);
  return [who, host && `from ${host}`].filter(Boolean).join(" ") || "unknown caller";
}

/**
 * @param {Store} store
 * @param {Key} key The one whose history this is.
 * @param {boolean} isWhole Whether each write offers to restore the whole directory.
 * @param {(key: Key, change: KeyChange) => void} restore
 */
export function writeList(store, key, isWhole, restore) {
  const list = changeList("Change", "Before", "After", "Action");
  let lastWrite = "";

  /** @param {string} label @param {Key} restored @param {KeyChange} change */
  function restoreButton(label, restored, change) {
    const title = `Shows how to make ${showKey(restored) || "all keys"} as before this change`;
    return store.may("write", restored) && button(label, () => restore(restored, change), { title });
  }

  /** @param {KeyChange} change @param {Key} scope */
  function heading(change, scope) {
    const { time_ms, index, reason } = change;
    const when = [h("strong", {}, dateTime(time_ms)), muted([timeSince(time_ms), " ago"])];
    const facts = h("p", { class: "bar" }, when, h("bdi", {}, authorOf(change)), muted(`index ${index}`));
    const isDirectory = keyOf(change) !== key || change.before.kind === "dir";
    return [
      h("div", { class: "grow" }, facts, reason && h("p", { class: "reason" }, h("bdi", {}, reason))),
      isWhole && isDirectory && restoreButton(scope === key ? "Restore directory" : "Restore partition", scope, change),
    ];
  }

  /** @param {KeyChange} change */
  function add(change) {
    const changed = keyOf(change);
    const scope = store.isAbove(key) ? (partitionOf(changed, store.depth) ?? changed) : key;
    // The writes of several callers can share an index.
    const write = JSON.stringify([change.index, change.author, change.reason, scope]);
    if (write !== lastWrite) list.addHeading(heading(change, scope));
    lastWrite = write;
    const hasPast = !change.before.gap && change.before.kind !== "absent";
    list.add([{ ...toRow(key, change), button: hasPast && restoreButton("Restore", changed, change) }]);
  }

  return { element: list.element, add };
}
