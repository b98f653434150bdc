// The dialog for a change of many keys in one step. It writes exactly what its preview has counted, or nothing.

/** @import { PlanCall, Query, Store } from "../api/store.js" */
/** @import { PlanResult } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
/** @import { PreviewRow } from "./change-preview.js" */
import { keyOf } from "../api/store.js";
import { toRow } from "../history/rows.js";
import { changeCounts, plural } from "../lib/format.js";
import { covers, showKey } from "../lib/key.js";
import { latestOnly, sleep } from "../lib/tasks.js";
import { createDialog } from "../ui/dialog.js";
import { fill, form, h, patch, prose } from "../ui/dom.js";
import { banner, mayHaveHappened, Notice, sentence } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { ChangePreview } from "./change-preview.js";
import { LeftOut } from "./left-out.js";
import { reasonField } from "./reason.js";
import { consentToLoss } from "./unrecoverable.js";

/**
 * @typedef {object} Action
 * @property {PlanCall} call
 * @property {Key} key
 * @property {[string, string, string]} verbs Like "Move", "Moving" and "Moved".
 * @property {Content} fields
 * @property {() => Query | undefined} read The query from the fields; undefined while they are incomplete.
 * @property {(key: Key, query: Query) => Key} [secretName] The key that decides whether the values of a row are secret.
 * @property {(key: Key, query: Query) => Key} [inSource] The key that leaves a row out, if that is not its own.
 * @property {(query: Query) => void} onDone Called when the user closes the dialog after the change.
 */

const TYPING_PAUSE_MS = 250;
const KEPT_NAMED = 3;
/** The order of rows: actions that lose data come first. */
const ORDER = ["removed", "changed", "created"];
const UNKNOWN =
  "The outcome is unknown: all of it has happened, or nothing, and it can still arrive. Preview it again.";

/** @param {Store} store @param {Action} action @param {AbortSignal} signal */
export function askToApply(store, action, signal) {
  const { space } = store;
  const { call, key } = action;
  const [verb, doing, done] = action.verbs;
  const dialog = createDialog(`${verb} ${showKey(key) || "all keys"}`, signal, { space });
  const fields = h("fieldset", { class: "stack plan" }, action.fields);
  const [notice, reason] = [new Notice(), reasonField(store)];
  const [status, notes] = [h("div", { role: "status" }), h("div", { class: "stack" })];
  const confirm = h("button", { class: "primary" }, verb);
  const nextPreview = latestOnly(dialog.signal);
  const leftOut = new LeftOut(verb, key, onEdit);
  const changes = new ChangePreview(["Now", "Afterwards"], leftOut);
  /** @type {Query | undefined} The query of the shown preview, with the digest of its plan. */
  let shown;
  let isInDoubt = false;

  function onEdit() {
    notice.clear();
    refresh(TYPING_PAUSE_MS);
  }

  /** Drops the preview and makes a new one. Check boxes stay until then, so that the user can go on with them. */
  async function refresh(pauseMs = 0) {
    const current = nextPreview();
    shown = undefined;
    confirm.disabled = true;
    try {
      const query = action.read();
      patch(status, query && "Comparing…");
      if (!query) return;
      await sleep(pauseMs);
      await compare(query, current);
    } catch (error) {
      if (!current.aborted) patch(status, banner("error", prose(sentence(error))));
    }
  }

  /** @param {Query} asked @param {AbortSignal} current */
  async function compare(asked, current) {
    for (;;) {
      const query = { ...asked, except: leftOut.keys };
      try {
        return show(query, await store.preview(call, key, query, current));
      } catch (error) {
        if (call !== "rollback" || !leftOut.addMissing(error)) throw error;
      }
    }
  }

  /** @param {Query} query @param {PlanResult} result */
  function show(query, result) {
    const isEmpty = result.changes.length === 0;
    shown = { ...query, plan: result.plan, unrecoverable: result.unrecoverable };
    patch(
      status,
      isEmpty ? "There is nothing to change." : `${changeCounts(result)}.`,
      Boolean(result.excepted) && ` ${plural(result.excepted ?? 0, "difference is", "differences are")} left out.`,
      !isInDoubt && " Nothing is written yet.",
    );
    const warning = [result.warning && banner("warning", result.warning), result.unrecoverable && consentToLoss()];
    fill(notes, warning, leftOut.missingNote(), keptNote(result));
    changes.show(toRows(action, query, result), (row) => rank(action, row));
    confirm.disabled = isEmpty;
  }

  async function apply() {
    const query = shown;
    if (!query || confirm.disabled) return;
    notice.clear();
    patch(status, `${doing}…`);
    confirm.disabled = true;
    fields.disabled = true;
    changes.lock();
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
    fill(notes);
    changes.show([]);
    onEdit();
  });
  // Enter must not submit, because the preview may have appeared only a moment before the key press.
  fields.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());
  refresh();
  dialog.open(
    form(apply, fields, notice.element, status, notes, changes.element, reason.element, dialog.buttons(confirm)),
  );
}

/** @param {unknown} error */
const explain = (error) => `${sentence(error)} ${mayHaveHappened(error) ? UNKNOWN : "Nothing was changed."}`;

/** @param {PlanResult} result */
function keptNote({ kept, left_alone }) {
  const names = left_alone.slice(0, KEPT_NAMED).map((name) => showKey(keyOf(name)));
  const text = `${plural(kept, "key stays", "keys stay")} because of temporary nodes or locks: `;
  return kept > 0 && banner("warning", text, h("code", {}, names.join(", ")), kept > KEPT_NAMED && " and more");
}

/** @param {Action} action @param {Query} query @param {PlanResult} result @returns {PreviewRow[]} */
function toRows({ secretName, inSource }, query, { changes }) {
  return changes.map((edit) => {
    const row = toRow("", edit);
    return { ...row, key: secretName?.(row.key, query) ?? row.key, except: inSource?.(row.key, query) ?? row.key };
  });
}

/** The originals of a move come last, because they lose nothing. @param {Action} action @param {PreviewRow} row */
const rank = ({ call, key }, { name, label }) =>
  call === "move" && covers(key, name) ? ORDER.length : ORDER.indexOf(label);
