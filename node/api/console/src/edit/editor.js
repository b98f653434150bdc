// Edits a value. Each write names the version that the user has seen, so it cannot overwrite another one.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Draft, Version } from "./drafts.js" */
import { hasCode } from "../api/http.js";
import { dateTime } from "../lib/format.js";
import { indented, isJsonDocument, jsonFault } from "../lib/json.js";
import { showKey } from "../lib/key.js";
import { ask, askToDiscard } from "../ui/dialog.js";
import { button, fill, h, patch } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { card, empty, muted } from "../ui/layout.js";
import { banner, Notice } from "../ui/notice.js";
import { CodeArea } from "./code-area.js";
import { diffCard } from "./diff-view.js";
import { isChanged, isEditable, versionOf } from "./drafts.js";
import { rememberSave } from "./undo.js";

export class Editor {
  #save = button("", () => this.#reviewAndSave(), { class: "primary" });
  #cancel = button("Cancel", () => this.#discard());
  #format = button("Format", () =>
    this.#area.replace(indented(this.#draft.text) + (this.#draft.text.endsWith("\n") ? "\n" : "")),
  );
  #hint = h("p", { class: "hint grow" });
  #notice = new Notice();
  #conflict = h("div", { tabindex: -1 });
  #isSaving = false;
  #hasTriedToSave = false;
  #isWritable = true;
  /** The version that saving replaces. It moves on only when a conflict has shown a newer one. */
  #seen;
  #area;
  #wasJson;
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
  }

  focus() {
    this.#area.input.setSelectionRange(0, 0);
    this.#area.input.focus();
  }

  /** Warns early of a conflict. @param {Entry | null} entry The current state of the key. */
  noteChange(entry) {
    this.#isWritable = !entry || isEditable(entry);
    this.#updateButtons();
    if (!this.#isWritable)
      this.#notice.warn("This key is no longer a permanent value, so you cannot save your text here.");
    else if (!this.#hasTriedToSave && entry?.update_index !== this.#seen.index) {
      this.#notice.warn(
        "This key has changed since you began editing. You will see how before anything is overwritten.",
      );
    }
  }

  get #jsonFault() {
    const fault = this.#wasJson && jsonFault(this.#draft.text);
    return fault && `This is no longer valid JSON: ${fault}`;
  }

  #onInput() {
    const draft = this.#draft;
    draft.text = this.#area.input.value;
    const fault = draft.text ? this.#jsonFault : "The value is empty.";
    patch(this.#hint, fault ? [icon("warning"), " ", fault] : muted(draft.original.note));
    this.#format.disabled = !isJsonDocument(draft.text);
    this.#format.hidden = this.#format.disabled && !this.#wasJson;
    this.#updateButtons();
  }

  #updateButtons() {
    const draft = this.#draft;
    const hasChange = isChanged(draft) || this.#seen !== draft.basis;
    this.#save.disabled = this.#isSaving || !hasChange || !this.#isWritable || !this.#store.canChange(draft.key);
    this.#cancel.disabled = this.#isSaving;
    this.#area.input.readOnly = this.#isSaving;
    patch(this.#save, this.#isSaving ? "Saving…" : "Review and save");
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const isSave = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (event.isComposing || !(isSave || event.key === "Escape")) return;
    event.preventDefault();
    (isSave ? this.#save : this.#cancel).click();
  }

  async #reviewAndSave() {
    try {
      const bytes = this.#draft.original.encode(this.#draft.text);
      if (await this.#review(bytes)) await this.#write(bytes, this.#seen);
    } catch (error) {
      if (hasCode(error, "CAS_MISMATCH")) await this.#showConflict().catch(() => this.#notice.failWrite(error));
      else this.#notice.failWrite(error);
    }
    this.#isSaving = false;
    this.#updateButtons();
  }

  /** @param {Bytes} bytes */
  #review(bytes) {
    const { key, basis } = this.#draft;
    const [fault, overwrites] = [this.#jsonFault, this.#seen !== basis];
    const content = [
      fault && banner("error", fault),
      overwrites && banner("warning", "Your text replaces the other change."),
      diffCard("Your change", key, this.#seen.bytes, bytes),
    ];
    const yes =
      (bytes.length === 0 && "Save empty value") ||
      (fault && "Save invalid JSON") ||
      (overwrites ? "Overwrite" : "Save");
    return ask(
      { title: `Save ${showKey(key)}?`, content, yes, no: "Keep editing", isRisky: yes !== "Save" },
      this.#signal,
    );
  }

  /** @param {Bytes} bytes @param {Version} over */
  async #write(bytes, over) {
    const { space, key } = this.#draft;
    this.#hasTriedToSave = true;
    this.#isSaving = true;
    this.#updateButtons();
    this.#notice.clear();
    const index = await this.#store.put(key, bytes, over.index, { parents: !over.index });
    if (over.index) rememberSave({ space, key, index, replaced: over.bytes });
    await this.#onClose(true);
  }

  async #showConflict() {
    const { key, basis } = this.#draft;
    const theirs = await this.#store.read(key, { limit: 1 });
    this.#seen = versionOf(theirs);
    const what = theirs ? `changed this key at ${dateTime(theirs.update_time_ms)}` : "removed this key";
    this.#notice.warn(`Not saved: another client ${what}. Adapt your text and save again, or cancel.`);
    const title = "The other change";
    fill(
      this.#conflict,
      theirs
        ? diffCard(title, key, basis.bytes, this.#seen.bytes)
        : card(title, "", empty("The key no longer exists.")),
    );
    this.#conflict.focus();
  }

  async #discard() {
    if (!isChanged(this.#draft) || (await askToDiscard(this.#signal))) this.#onClose(false);
  }
}
