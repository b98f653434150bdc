// Edits a value with optimistic concurrency: each write names the version that the user has seen, so it cannot
// overwrite a newer one.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Draft } from "./drafts.js" */
/** @import { ReasonField } from "./reason.js" */
import { ApiError } from "../api/http.js";
import { isSame } from "../lib/bytes.js";
import { dateTime } from "../lib/format.js";
import { indented, isJsonDocument } from "../lib/json.js";
import { showKey } from "../lib/key.js";
import { syntaxCheck } from "../lib/syntax.js";
import { ask, askToDiscard } from "../ui/dialog.js";
import { button, fill, h, patch } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { card, empty, muted } from "../ui/layout.js";
import { banner, Notice } from "../ui/notice.js";
import { CodeArea } from "./code-area.js";
import { diffCard } from "./diff-view.js";
import { isChanged, isEditable, saveDraft, versionOf } from "./drafts.js";
import { reasonField } from "./reason.js";

export class Editor {
  #save = button("", () => this.#reviewAndSave(), { class: "primary" });
  #cancel = button("Cancel", () => this.#discard());
  #format = button("Format", () =>
    this.#area.replace(indented(this.#draft.text) + (this.#draft.text.endsWith("\n") ? "\n" : "")),
  );
  #hint = h("p", { class: "hint grow" });
  #notice = new Notice();
  #conflict = h("div", { tabindex: -1 });
  #isWritable = true;
  /** The version that saving replaces. It advances only when a conflict has shown the user a newer one. */
  #seen;
  #area;
  #wasJson;
  #findFault;
  #store;
  #draft;
  #signal;
  #onClose;

  /** @param {Store} store @param {Draft} draft @param {AbortSignal} signal @param {(isSaved: boolean) => Promise<void>} onClose */
  constructor(store, draft, signal, onClose) {
    this.#store = store;
    this.#draft = draft;
    this.#signal = signal;
    this.#onClose = onClose;
    this.#seen = draft.basis;
    this.#wasJson = isJsonDocument(draft.original.text);
    this.#findFault = syntaxCheck(draft.key, draft.original.text);
    this.#area = new CodeArea("New value", draft.text);
    this.#area.input.addEventListener("input", () => this.#onInput());
    this.#area.input.addEventListener("keydown", (event) => this.#onKey(event));
    const buttons = h("div", { class: "bar" }, this.#save, this.#cancel, this.#format, this.#hint);
    this.element = h(
      "div",
      { class: "stack editor" },
      this.#notice.element,
      this.#conflict,
      this.#area.element,
      buttons,
    );
    this.#onInput();
    draft.onSaveEnd = () => (draft.failure ? this.#showFailure() : onClose(true));
    if (draft.failure) this.#showFailure();
  }

  focus() {
    this.#area.input.setSelectionRange(0, 0);
    this.#area.input.focus();
  }

  /** Warns early of a conflict. @param {Entry | null} entry The current state of the key. */
  recordChange(entry) {
    const draft = this.#draft;
    if (draft.isSaving) return;
    const hasChanged = (entry?.update_index ?? 0) !== this.#seen.index;
    if (
      entry &&
      hasChanged &&
      draft.unconfirmed?.text === draft.text &&
      isSame(versionOf(entry).bytes, draft.unconfirmed.bytes)
    ) {
      // The save with the unknown outcome has happened after all.
      draft.isSaving = true;
      this.#onClose(true);
    }
    this.#isWritable = !entry || isEditable(entry);
    this.#updateButtons();
    if (!this.#isWritable)
      this.#notice.warn("This key is no longer a permanent value, so you cannot save your text here.");
    else if (hasChanged && !draft.failure) {
      this.#notice.warn(
        "This key has changed since you began editing. You will see how before anything is overwritten.",
      );
    }
  }

  get #fault() {
    const { text, original } = this.#draft;
    return text && !original.isHex ? this.#findFault(text) : undefined;
  }

  #onInput() {
    const draft = this.#draft;
    draft.text = this.#area.input.value;
    const fault = draft.text ? this.#fault?.text : "The value is empty.";
    patch(this.#hint, fault ? [icon("warning"), " ", fault] : muted(draft.original.note));
    this.#format.disabled = !isJsonDocument(draft.text);
    this.#format.hidden = this.#format.disabled && !this.#wasJson;
    this.#updateButtons();
  }

  #updateButtons() {
    const draft = this.#draft;
    const { isSaving = false } = draft;
    const hasChange = isChanged(draft) || this.#seen !== draft.basis;
    this.#save.disabled = isSaving || !hasChange || !this.#isWritable || !this.#store.canChange(draft.key);
    this.#cancel.disabled = isSaving;
    this.#area.input.readOnly = isSaving;
    patch(this.#save, isSaving ? "Saving…" : "Review and save");
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const isSave = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (event.isComposing || !(isSave || event.key === "Escape")) return;
    event.preventDefault();
    (isSave ? this.#save : this.#cancel).click();
  }

  async #reviewAndSave() {
    // A conflict that appears during the review must not change what the save replaces.
    const over = this.#seen;
    try {
      const bytes = this.#draft.original.encode(this.#draft.text);
      const reason = reasonField(this.#store);
      reason.input.value = this.#draft.reason ?? "";
      const isAgreed = await this.#review(bytes, reason);
      this.#draft.reason = reason.input.value;
      if (!isAgreed || this.#draft.isSaving) return;
      this.#notice.clear();
      saveDraft(this.#store, this.#draft, { bytes, over, query: reason.query() }, this.#signal);
      this.#updateButtons();
    } catch (error) {
      this.#notice.failWrite(error);
    }
  }

  /** @param {Bytes} bytes @param {ReasonField} reason */
  #review(bytes, reason) {
    const { space, key, basis, original } = this.#draft;
    const [fault, overwrites] = [this.#fault, this.#seen !== basis];
    const unfolds = original.isFolded && !isJsonDocument(this.#draft.text) && this.#draft.text.includes("\n");
    const content = [
      fault && banner("error", fault.text),
      unfolds && banner("warning", "The value was on one line, and is saved on several."),
      overwrites && banner("warning", "Your text replaces the other change."),
      diffCard("Your change", key, this.#seen.bytes, bytes),
    ];
    const yes =
      (bytes.length === 0 && "Save empty value") ||
      (fault && `Save invalid ${fault.format}`) ||
      (overwrites ? "Overwrite" : "Save");
    return ask(
      { title: `Save ${showKey(key)}?`, space, content, reason, yes, no: "Keep editing", isRisky: yes !== "Save" },
      this.#signal,
    );
  }

  /** A conflict can have many codes, for example if the directory is gone. So this reads the key to confirm one. */
  async #showFailure() {
    const { key, failure } = this.#draft;
    const isConflict = failure instanceof ApiError && failure.isConflict;
    const theirs = isConflict
      ? await this.#store.read(key, { limit: 1 }, this.#signal).catch(() => undefined)
      : undefined;
    // The conflict may be with an earlier try of this very save.
    if (theirs) this.recordChange(theirs);
    if (this.#draft.isSaving) return;
    if (theirs !== undefined && (theirs?.update_index ?? 0) !== this.#seen.index) this.#showConflict(theirs);
    else this.#notice.failWrite(failure);
    this.#updateButtons();
  }

  /** @param {Entry | null} theirs */
  #showConflict(theirs) {
    const { key, basis } = this.#draft;
    this.#seen = versionOf(theirs);
    const what = theirs ? `changed this key at ${dateTime(theirs.update_time_ms)}` : "removed this key";
    this.#notice.warn(`Not saved: another client ${what}. Adapt your text and save again, or cancel.`);
    const title = "The other change";
    fill(
      this.#conflict,
      theirs
        ? diffCard(title, key, basis.bytes, this.#seen.bytes)
        : card(title, "", empty("The key no longer exists. Saving creates it again, with its directories.")),
    );
    this.#conflict.focus();
  }

  async #discard() {
    const mayBeStored = Boolean(this.#draft.unconfirmed);
    const isHarmless = !isChanged(this.#draft) && !mayBeStored;
    if (isHarmless || (await askToDiscard(this.#signal, mayBeStored))) this.#onClose(false);
  }
}
