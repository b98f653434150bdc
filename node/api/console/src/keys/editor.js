// Edits a value. Each write names the version that the user has seen, so it cannot overwrite another one.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Draft } from "./drafts.js" */
import { hasCode } from "../api/http.js";
import { isJson, isJsonDocument } from "../lib/json.js";
import { button, fill, form, h, patch, textArea } from "../ui/dom.js";
import { muted } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { conflictCard } from "./conflict.js";
import { dropDraft, isChanged } from "./drafts.js";

export class Editor {
  #input = textArea({ "aria-label": "New value", required: true });
  #save = h("button", { class: "primary" }, "Save");
  #cancel = button("Cancel", () => this.#close(false));
  #hint = muted("");
  #notice = new Notice();
  #conflict = h("div", { tabindex: -1 });
  #isSaving = false;
  #hasTriedToSave = false;
  #wasJson;
  #store;
  #draft;
  #onClose;

  /** @param {Store} store @param {Draft} draft @param {(isSaved: boolean) => void} onClose */
  constructor(store, draft, onClose) {
    this.#store = store;
    this.#draft = draft;
    this.#onClose = onClose;
    this.#wasJson = isJsonDocument(draft.original.text);
    this.#input.value = draft.text;
    this.#input.addEventListener("input", () => this.#onInput());
    this.#input.addEventListener("keydown", (event) => this.#onKey(event));
    const buttons = h("div", { class: "bar" }, this.#save, this.#cancel, this.#hint);
    this.element = form(() => this.#saveOver(draft.index), this.#input, buttons, this.#notice.element, this.#conflict);
    this.element.classList.add("editor");
    this.#onInput();
  }

  focus() {
    this.#input.setSelectionRange(0, 0);
    this.#input.focus();
  }

  /** Warns early of a conflict. @param {Entry | null} entry The current state of the key. */
  noteChange(entry) {
    if (this.#hasTriedToSave || entry?.update_index === this.#draft.index) return;
    this.#notice.warn("This key has changed since you began editing. Saving will show you the change first.");
  }

  #onInput() {
    const draft = this.#draft;
    draft.text = this.#input.value;
    patch(this.#hint, this.#wasJson && !isJson(draft.text) && "This is no longer valid JSON. ", draft.original.note);
  }

  /** @param {KeyboardEvent} event */
  #onKey({ key, ctrlKey, metaKey }) {
    if (key === "Enter" && (ctrlKey || metaKey)) this.element.requestSubmit();
    if (key === "Escape" && !isChanged(this.#draft)) this.#cancel.click();
  }

  /** @param {number} index */
  async #saveOver(index) {
    if (this.#isSaving) return;
    const { key, original, text } = this.#draft;
    this.#hasTriedToSave = true;
    this.#setSaving(true);
    this.#notice.clear();
    try {
      await this.#store.put(key, original.encode(text), index);
      this.#close(true);
    } catch (error) {
      if (hasCode(error, "CAS_MISMATCH")) await this.#showConflict().catch(() => this.#notice.failWrite(error));
      else this.#notice.failWrite(error);
    }
    this.#setSaving(false);
  }

  /** @param {boolean} isSaving */
  #setSaving(isSaving) {
    this.#isSaving = isSaving;
    this.#input.readOnly = isSaving;
    this.#cancel.disabled = isSaving;
    patch(this.#save, isSaving ? "Saving…" : "Save");
  }

  async #showConflict() {
    const theirs = await this.#store.read(this.#draft.key, { limit: 1 });
    const overwrite = () => this.#saveOver(theirs?.update_index ?? 0);
    const choices = [
      button("Discard my edit", () => this.#cancel.click()),
      button(theirs ? "Overwrite with my edit" : "Create it again", overwrite, { class: "danger" }),
    ];
    this.#notice.warn(`Not saved: this key was ${theirs ? "changed" : "removed"} while you were editing.`);
    fill(this.#conflict, conflictCard(this.#draft, theirs, choices));
    this.#conflict.focus();
    this.#conflict.scrollIntoView({ block: "nearest" });
  }

  /** @param {boolean} isSaved */
  #close(isSaved) {
    dropDraft(this.#draft);
    this.#onClose(isSaved);
  }
}
