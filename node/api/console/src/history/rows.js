// Turns the changes of a history or a plan into rows of a table.

/** @import { KeyEdit, KeyState } from "../api/types.js" */
/** @import { Change, Side } from "../edit/change-list.js" */
/** @import { Key } from "../lib/key.js" */
import { bytesOf, keyOf } from "../api/store.js";
import { covers, relativeTo } from "../lib/key.js";
import { h } from "../ui/dom.js";

const GAP_NOTE = "The history lacks one of the two values, so this shows only the other one.";

/** @param {KeyState} state @returns {Side} */
function sideOf(state) {
  const { kind, gap } = state;
  if (kind === "absent" || kind === "temporary") return undefined;
  if (gap === "forgotten") return "erased from the history";
  if (gap) return kind === "dir" ? "directory, too large for the history" : "too large for the history";
  return kind === "dir" ? "directory" : bytesOf(state);
}

/** @param {Key} directory Names are relative to it. @param {KeyEdit} edit @returns {Change} */
export function toRow(directory, edit) {
  const { action, before, after } = edit;
  const key = keyOf(edit);
  return {
    label: action,
    key,
    name: key !== directory && covers(directory, key) ? relativeTo(directory, key) : key,
    before: sideOf(before),
    after: sideOf(after),
    aside: (before.gap || after.gap) && h("p", { class: "muted" }, GAP_NOTE),
  };
}
