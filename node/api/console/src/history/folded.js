// The row of a large write. It has the counts, and reads the keys when it is opened.

/** @import { FoldedWrite, KeyChange } from "../api/types.js" */
/** @import { HistorySearch } from "./search.js" */
import { keyOf } from "../api/store.js";
import { changeCounts, number, plural } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { button, h, patch } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { muted } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { keysOf } from "./search.js";

/**
 * @param {KeyChange} write
 * @param {FoldedWrite} counts
 * @param {HistorySearch} search The search for this write's changes.
 * @param {{ element: HTMLElement, add: (change: KeyChange) => void }} list
 * @param {AbortSignal} signal
 */
export function foldedWrite(write, counts, search, list, signal) {
  const [directory, total] = [showKey(keyOf(counts)), keysOf(write)];
  const title = h("span", {}, plural(total, "key"), directory && [" in ", h("code", {}, directory)]);
  const opener = button([icon("closed"), title], toggle, { class: "opener", "aria-expanded": "false" });
  const [notice, status, more] = [new Notice(), h("span", { role: "status" }), button("Show more keys", read)];
  const footer = h("div", { class: "bar" }, h("span", { class: "grow muted" }, status), more);
  const keys = h("div", { class: "unfolded", hidden: true }, list.element, notice.element, footer);
  let isReading = false;

  function toggle() {
    keys.hidden = !keys.hidden;
    opener.ariaExpanded = String(!keys.hidden);
    if (!keys.hidden && search.found === 0) read();
  }

  async function read() {
    if (isReading) return;
    isReading = true;
    notice.clear();
    patch(status, "Reading…");
    try {
      for (const change of await search.next(signal)) list.add(change);
    } catch (error) {
      if (signal.aborted) return;
      notice.fail(error);
    }
    isReading = false;
    const isTrimmed = search.isDone && search.found < total;
    patch(
      status,
      `${number(search.found)} of ${plural(total, "key")}.`,
      isTrimmed && " The others have left the history.",
    );
    if (search.isDone && more === document.activeElement) opener.focus({ preventScroll: true });
    more.hidden = search.isDone;
  }

  return [h("div", { class: "bar" }, opener, muted(changeCounts(counts))), keys];
}
