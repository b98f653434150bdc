// The dialog for a change of many keys in one step. It writes exactly what its preview has counted, or nothing.

/** @import { PlanCall, Query, Store } from "../api/store.js" */
/** @import { KeyEdit, PlanResult } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
import { keyOf } from "../api/store.js";
import { toRow } from "../history/rows.js";
import { number, plural } from "../lib/format.js";
import { covers, showKey } from "../lib/key.js";
import { latestOnly, sleep } from "../lib/tasks.js";
import { createDialog } from "../ui/dialog.js";
import { fill, form, h, patch, prose } from "../ui/dom.js";
import { card, muted } from "../ui/layout.js";
import { banner, mayHaveHappened, Notice, sentence } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { changeList } from "./change-list.js";
import { reasonField } from "./reason.js";

/**
 * @typedef {object} Action
 * @property {PlanCall} call
 * @property {Key} key
 * @property {[string, string, string]} verbs Like "Move", "Moving" and "Moved".
 * @property {Content} fields
 * @property {() => Query | undefined} read What the fields ask for; nothing while they are incomplete.
 * @property {(key: Key, query: Query) => Key} [secretName] The key that decides whether the values of a row are secret.
 * @property {(query: Query) => void} onDone Called when the user closes the dialog after the change.
 */

const TYPING_PAUSE_MS = 250;
const KEPT_NAMED = 3;
/** What loses data comes first. */
const ORDER = ["removed", "changed", "created"];
const UNKNOWN = "The outcome is unknown: all of it has happened, or nothing. Check the keys before you try again.";

/** @param {Store} store @param {Action} action @param {AbortSignal} signal */
export function askToApply(store, action, signal) {
  const { space } = store;
  const { call, key } = action;
  const [verb, doing, done] = action.verbs;
  const dialog = createDialog(`${verb} ${showKey(key) || "all keys"}`, signal, { space });
  const fields = h("fieldset", { class: "stack plan" }, action.fields);
  const [notice, reason] = [new Notice(), reasonField(store)];
  const [status, changes] = [h("div", { role: "status" }), h("div", { class: "stack" })];
  const confirm = h("button", { class: "primary" }, verb);
  const nextPreview = latestOnly(dialog.signal);
  /** @type {Query | undefined} With the digest of the plan. */
  let shown;
  let isInDoubt = false;

  /** Drops the preview and makes a new one. */
  async function refresh(pauseMs = 0) {
    const current = nextPreview();
    shown = undefined;
    confirm.disabled = true;
    fill(changes);
    try {
      const query = action.read();
      patch(status, query && "Comparing…");
      if (!query) return;
      await sleep(pauseMs);
      show(query, await store.preview(call, key, query, current));
    } catch (error) {
      if (!current.aborted) patch(status, banner("error", prose(sentence(error))));
    }
  }

  /** @param {Query} query @param {PlanResult} result */
  function show(query, result) {
    const isEmpty = result.changes.length === 0;
    shown = { ...query, plan: result.plan };
    patch(
      status,
      isEmpty ? "There is nothing to change." : `${summary(result)}.`,
      !isInDoubt && " Nothing is written yet.",
    );
    const warning = result.warning && banner("warning", result.warning);
    fill(changes, warning, keptNote(result), !isEmpty && changesCard(action, query, result));
    confirm.disabled = isEmpty;
  }

  async function apply() {
    const query = shown;
    if (!query || confirm.disabled) return;
    notice.clear();
    patch(status, `${doing}…`);
    confirm.disabled = true;
    fields.disabled = true;
    const writing = store.apply(call, key, { ...query, ...reason.query() });
    try {
      await dialog.waitFor(track({ space, key, doing, done, explain }, writing, dialog.signal));
      patch(status, banner("ok", `${done} in one step.`));
      patch(dialog.cancel, "Close");
      confirm.hidden = true;
      reason.element.hidden = true;
      dialog.signal.addEventListener("abort", () => signal.aborted || action.onDone(query));
    } catch (error) {
      if (dialog.signal.aborted) return;
      isInDoubt ||= mayHaveHappened(error);
      if (isInDoubt) patch(dialog.cancel, "Close");
      notice.fail(explain(error));
      fields.disabled = false;
      refresh();
    }
    dialog.cancel.focus();
  }

  fields.addEventListener("input", () => {
    notice.clear();
    refresh(TYPING_PAUSE_MS);
  });
  // The preview may have appeared only a moment before this key.
  fields.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());
  refresh();
  dialog.open(form(apply, fields, notice.element, status, changes, reason.element, dialog.buttons(confirm)));
}

/** @param {unknown} error */
const explain = (error) => `${sentence(error)} ${mayHaveHappened(error) ? UNKNOWN : "Nothing was changed."}`;

/** @param {PlanResult} result */
const summary = ({ created, changed, removed }) =>
  `${number(created)} created, ${number(changed)} changed, ${number(removed)} removed`;

/** @param {PlanResult} result */
function keptNote({ kept, left_alone }) {
  const names = left_alone.slice(0, KEPT_NAMED).map((name) => showKey(keyOf(name)));
  const text = `${plural(kept, "key stays", "keys stay")} because of temporary nodes or locks: `;
  return kept > 0 && banner("warning", text, h("code", {}, names.join(", ")), kept > KEPT_NAMED && " and more");
}

/** @param {Action} action @param {Query} query @param {PlanResult} result */
function changesCard({ call, key, secretName }, query, { changes, created, changed, removed }) {
  // The originals of a move lose nothing.
  const isOriginal = (/** @type {KeyEdit} */ edit) => call === "move" && covers(key, keyOf(edit));
  const rank = (/** @type {KeyEdit} */ edit) => (isOriginal(edit) ? ORDER.length : ORDER.indexOf(edit.action));
  const edits = changes.toSorted((a, b) => rank(a) - rank(b));
  const list = changeList("Action", "Now", "Afterwards");
  list.add(edits.map((edit) => ({ ...toRow("", edit), key: secretName?.(keyOf(edit), query) ?? keyOf(edit) })));
  const total = created + changed + removed;
  return card("Changes", total > edits.length && muted(`${number(edits.length)} of ${number(total)}`), list.element);
}
