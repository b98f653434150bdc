// Shows what another client has changed during an edit.

/** @import { Entry } from "../api/store.js" */
/** @import { Draft } from "./drafts.js" */
import { bytesOf } from "../api/store.js";
import { difference } from "../lib/difference.js";
import { asHex, editable } from "../lib/editable.js";
import { dateTime } from "../lib/format.js";
import { h } from "../ui/dom.js";
import { card, empty, muted } from "../ui/layout.js";
import { textBlocks } from "./text.js";

/** @param {Draft} draft @param {Entry | null} theirs @param {HTMLElement[]} choices */
export function conflictCard(draft, theirs, choices) {
  return card(
    "The other change",
    theirs && muted(`Index ${theirs.update_index}, ${dateTime(theirs.update_time_ms)}`),
    theirs ? changedLines(draft, theirs) : empty("The key no longer exists."),
    h("footer", { class: "bar" }, choices),
  );
}

/** @param {Draft} draft @param {Entry} theirs */
function changedLines({ original }, theirs) {
  const now = (original.isHex ? asHex : editable)(bytesOf(theirs));
  if (now.text === original.text) return empty("The same text was written again.");
  const { line, removed, added } = difference(original.text, now.text);
  return h(
    "div",
    { class: "text difference", tabindex: 0 },
    muted(`From line ${line}`),
    h("del", {}, textBlocks(removed.map((text) => `− ${text}`).join("\n"))),
    h("ins", {}, textBlocks(added.map((text) => `+ ${text}`).join("\n"))),
  );
}
