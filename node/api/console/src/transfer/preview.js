// Shows what an import changes.

/** @import { ImportChange, ImportResult, KeyValue } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Column } from "../ui/layout.js" */
import { keyOf } from "../api/store.js";
import { number } from "../lib/format.js";
import { relativeTo, showKey } from "../lib/key.js";
import { isSecretKey, MASK, mask } from "../lib/secrets.js";
import { h, patch } from "../ui/dom.js";
import { card, muted, table } from "../ui/layout.js";
import { banner, sentence } from "../ui/notice.js";
import { onReveal, visibleText } from "../ui/text.js";

/** What loses data comes first. */
const ORDER = ["removed", "changed", "moved", "collapsed", "created"];
/** Less than the node sends of a longer value. */
const SHOWN_LENGTH = 80;

/** @param {ImportResult} result */
export function summary({ created, changed, same, kept, moved, removed }) {
  return Object.entries({ created, changed, same, ...(kept && { kept }), ...(moved && { moved }), removed })
    .map(([action, count]) => `${number(count)} ${action}`)
    .join(", ");
}

/** @param {Key} directory @param {ImportResult} result */
export function preview(directory, { changes, notes, created, changed, moved, removed }) {
  const rows = changes.toSorted((a, b) => ORDER.indexOf(a.action) - ORDER.indexOf(b.action));
  const list = h("div", { class: "changes", tabindex: 0 }, table(columns(directory, false), rows));
  onReveal(list, () => {
    patch(list, table(columns(directory, true), rows));
    list.focus();
  });
  const total = created + changed + moved + removed;
  const cut = total > rows.length && muted(`${number(rows.length)} of ${number(total)}`);
  return [...notes.map((note) => banner("warning", sentence(note))), total > 0 && card("Changes", cut, list)];
}

/** @param {Key} directory @param {boolean} isRevealed @returns {Column<ImportChange>[]} */
function columns(directory, isRevealed) {
  return [
    { title: "Action", cell: ({ action }) => h("span", { "data-action": action }, action) },
    { title: "Key", cell: (change) => h("code", {}, showKey(relativeTo(directory, keyOf(change)))) },
    { title: "Before", cell: (change) => before(change, isRevealed) },
    { title: "After", cell: (change) => after(change, isRevealed) },
  ];
}

/** @param {ImportChange} change @param {boolean} isRevealed */
function before({ action, old }, isRevealed) {
  if (old) return content(old, isRevealed);
  return action !== "created" && muted(action === "moved" ? "value" : "directory");
}

/** @param {ImportChange} change @param {boolean} isRevealed */
function after(change, isRevealed) {
  if (change.action === "moved") return muted("directory, with the value in %value");
  return change.action !== "removed" && content(change, isRevealed);
}

/** @param {KeyValue} node @param {boolean} isRevealed */
function content({ key, value, value_base64 }, isRevealed) {
  if (value_base64) return muted("binary");
  if (!value) return muted(value === "" ? "empty" : "directory");
  const masked = isSecretKey(key) ? MASK : mask(value);
  const text = isRevealed ? value : masked;
  return h("code", {}, visibleText(text.slice(0, SHOWN_LENGTH)), text.length > SHOWN_LENGTH && "…");
}
