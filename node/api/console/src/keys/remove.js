// The dialog that removes a key. It removes exactly what it has counted, or nothing.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { hasCode } from "../api/http.js";
import { number, plural } from "../lib/format.js";
import { parentOf, showKey } from "../lib/key.js";
import { go } from "../route.js";
import { createDialog } from "../ui/dialog.js";
import { form, h, patch } from "../ui/dom.js";
import { Notice } from "../ui/notice.js";

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToRemove(store, key, signal) {
  const dialog = createDialog("Remove key", signal);
  const notice = new Notice();
  const summary = h("p", { role: "status" }, "Counting keys…");
  const confirm = h("button", { class: "danger" }, "Remove");
  /** @type {Entry | undefined} */
  let counted;

  async function count() {
    confirm.disabled = true;
    counted = undefined;
    let below = 0;
    for await (const page of store.pages(key, { recursive: true, count: true }, dialog.signal)) {
      // With the index of the first page, a change during the count also stops the removal.
      counted ??= page;
      below += page.matched ?? 0;
      patch(summary, `Counting keys… ${number(below)}`);
    }
    patch(summary, counted ? consequences(counted, below) : "This key no longer exists.");
    confirm.disabled = !counted;
  }
  const startCounting = () => count().catch((error) => notice.fail(error));

  async function remove() {
    if (!counted) return;
    try {
      await dialog.waitFor(store.remove(counted));
      const parent = store.may("read", parentOf(key)) ? parentOf(key) : "";
      if (!dialog.signal.aborted) go({ page: "keys", group: store.group, key: parent });
      dialog.close();
    } catch (error) {
      if (!hasCode(error, "CAS_MISMATCH")) return notice.failWrite(error);
      notice.warn("Nothing was removed, because another client has just written here. Check and confirm again.");
      startCounting();
    }
  }

  startCounting();
  dialog.open(form(remove, summary, notice.element, dialog.buttons(confirm)));
}

/** @param {Entry} entry @param {number} below */
function consequences({ key, owner }, below) {
  return [
    "This removes ",
    h("code", {}, showKey(key)),
    ...(below > 0 ? [" and the ", h("strong", {}, plural(below, "key")), " below it"] : []),
    owner && " on behalf of its owner, which may still be using it",
    ". You cannot undo this.",
  ];
}
