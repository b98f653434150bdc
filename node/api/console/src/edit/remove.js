// The dialog that removes a key. It removes exactly what it has counted, or nothing.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { ApiError, hasCode } from "../api/http.js";
import { number, plural } from "../lib/format.js";
import { parentOf, showKey } from "../lib/key.js";
import { actingFor } from "../lib/rights.js";
import { ownerName } from "../locks/owners.js";
import { go, href } from "../route.js";
import { createDialog } from "../ui/dialog.js";
import { fill, form, h, patch } from "../ui/dom.js";
import { banner, Notice } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { reasonField } from "./reason.js";
import { consentToLoss } from "./unrecoverable.js";

const TOO_LARGE =
  "This is too large for the history, which will record only that it was removed. To keep a copy, export or download it first.";

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToRemove(store, key, signal) {
  const { space } = store;
  const dialog = createDialog("Remove key", signal, { space });
  const [notice, warning, reason] = [new Notice(), h("div", { role: "alert" }), reasonField(store)];
  const summary = h("p", { role: "status" }, "Counting keys…");
  const confirm = h("button", { class: "danger" }, "Remove");
  /** @type {Entry | undefined} */
  let counted;
  /** @type {Entry | undefined} One of the temporary nodes, which all have the same owner. */
  let owned;
  let unrecoverable = false;

  async function count() {
    confirm.disabled = true;
    counted = undefined;
    let below = 0;
    for await (const page of store.pages(key, { recursive: true, count: true }, dialog.signal)) {
      // The removal expects the index of the first page, so a change during the count also stops it.
      counted ??= page;
      below += page.matched ?? 0;
      patch(summary, `Counting keys… ${number(below)}`);
    }
    const found = await findOwned(store, key, dialog.signal);
    const fate = await fateInHistory(store, key, dialog.signal);
    owned = found.owned;
    unrecoverable = fate === "refused";
    const isTooLarge = (unrecoverable || fate === "too large") && !found.obstacle;
    fill(warning, isTooLarge && [banner("warning", TOO_LARGE), unrecoverable && consentToLoss()]);
    if (found.obstacle) patch(summary, refusal(space, key, found.obstacle));
    else patch(summary, counted ? consequences(key, below, fate === "kept", owned) : "This key no longer exists.");
    confirm.disabled = !counted || Boolean(found.obstacle);
    confirm.hidden = confirm.disabled;
  }
  const startCounting = () => count().catch((error) => notice.fail(error));

  async function remove() {
    if (!counted) return;
    try {
      const task = { space, key, doing: "Removing", done: "Removed" };
      const query = { ...reason.query(), unrecoverable };
      await dialog.waitFor(track(task, store.remove(counted, query, owned?.owner), dialog.signal));
      const parent = store.may("read", parentOf(key)) ? parentOf(key) : "";
      if (!dialog.signal.aborted) go({ page: "keys", space, key: parent });
      dialog.close();
    } catch (error) {
      if (!(error instanceof ApiError && error.isConflict)) return notice.failWrite(error);
      notice.warn("Nothing was removed, because another client has just written here. Check and confirm again.");
      startCounting();
    }
  }

  startCounting();
  dialog.open(form(remove, summary, warning, reason.element, notice.element, dialog.buttons(confirm)));
}

/**
 * Finds the temporary nodes below a key. The store removes no locks, and the nodes of only one owner at a time.
 * @param {Store} store
 * @param {Key} key
 * @param {AbortSignal} signal
 * @returns {Promise<{ owned?: Entry, obstacle?: string }>}
 */
async function findOwned(store, key, signal) {
  /** @type {Entry | undefined} */
  let owned;
  for await (const page of store.pages(key, { recursive: true, temporary: true }, signal)) {
    for (const entry of [page, ...page.children]) {
      if (!entry.owner) continue;
      owned ??= entry;
      if (entry.kind === "lock_entry") return { obstacle: `the lock ${showKey(parentOf(entry.key))}` };
      if (entry.owner !== owned.owner) return { obstacle: "temporary nodes of several owners" };
      if (!actingFor(store.caller, entry.owner)) return { obstacle: `a temporary node of ${ownerName(entry)}` };
    }
  }
  return { owned };
}

/**
 * Whether the history would keep the removed keys. This asks the node, because the last status may be outdated.
 * @param {Store} store
 * @param {Key} key
 * @param {AbortSignal} signal
 */
async function fateInHistory(store, key, signal) {
  if (typeof store.space === "number") return "not kept";
  try {
    const page = await store.history(key, { check_removal: true, keys_only: true, limit: 1 }, signal);
    if (!page.removal_too_large) return "kept";
    return page.refuses_unrecoverable ? "refused" : "too large";
  } catch (error) {
    // A node of an earlier release has no such call, and as the leader it fails a precondition.
    if (["NO_HISTORY", "NO_SUCH_CALL", "PRECONDITION"].some((code) => hasCode(error, code))) return "not kept";
    throw error;
  }
}

/** @param {Space} space @param {Key} key @param {string} obstacle */
function refusal(space, key, obstacle) {
  const link = h("a", { href: href({ page: "locks", space, search: `${key}.` }) }, "Show the owners");
  return ["You cannot remove ", h("code", {}, showKey(key)), ` while it contains ${obstacle}. `, link];
}

/** @param {Key} key @param {number} below @param {boolean} isKept @param {Entry} [owned] */
function consequences(key, below, isKept, owned) {
  const wayBack = `You can restore ${owned ? "the permanent keys" : "it"} for as long as the history keeps this change.`;
  return [
    "This removes ",
    h("code", {}, showKey(key)),
    ...(below > 0 ? [" and the ", h("strong", {}, plural(below, "key")), " below it"] : []),
    owned &&
      ` on behalf of ${ownerName(owned)}, which may still be using ${owned.key === key ? "it" : showKey(owned.key)}`,
    ". ",
    isKept && owned?.key !== key ? wayBack : "You cannot undo this.",
  ];
}
