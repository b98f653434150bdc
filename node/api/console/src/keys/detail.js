// The chosen key: it is shown first, and edited only on request.

/** @import { Listing, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { button, fill, h, patch } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { contents } from "./contents.js";
import { findDraft, startDraft } from "./drafts.js";
import { Editor } from "./editor.js";
import { breadcrumbs, facts } from "./facts.js";
import { follow } from "./follow.js";
import { askToRemove } from "./remove.js";
import { ValueView } from "./value-view.js";

export class Detail {
  #edit = button("Edit", () => this.#startEditing(), { hidden: true });
  #remove = button("Remove", () => askToRemove(this.#store, this.key, this.#signal), { hidden: true });
  #saved = h("span", { role: "status", class: "muted" });
  #facts = h("dl", { class: "facts" });
  #value = new ValueView();
  #contents = h("div", {}, empty("Loading…"));
  #body = h("div", { class: "column" }, this.#contents);
  /** @type {Listing | null} */
  #entry = null;
  /** @type {Editor | undefined} */
  #editor;
  #readSoon = () => {};
  #store;
  #signal;

  /**
   * @param {Store} store
   * @param {Key} key
   * @param {AbortSignal} signal
   * @param {(entry: Listing | null) => void} onRead
   */
  constructor(store, key, signal, onRead) {
    this.key = key;
    this.#store = store;
    this.#signal = signal;
    const notice = new Notice();
    const header = h("header", { class: "bar" }, breadcrumbs(store, key), this.#saved, this.#edit, this.#remove);
    this.element = h("div", { class: "detail stack", tabindex: -1 }, header, notice.element, this.#facts, this.#body);
    if (!store.may("read", key)) {
      patch(
        this.#contents,
        empty(key ? "You may not read this key." : "The tree shows the prefixes that you may read."),
      );
      return;
    }
    const update = (/** @type {Listing | null} */ entry) => {
      this.#entry = entry;
      this.#render();
      onRead(entry);
    };
    const report = (/** @type {unknown} */ error) => {
      notice.report(error);
      this.#contents.hidden = Boolean(error) && !this.#entry;
    };
    this.#readSoon = follow(store, key, update, { signal, report });
  }

  /** @param {string | undefined} view */
  setView(view) {
    this.#value.setView(view);
  }

  #render() {
    const entry = this.#entry;
    const draft = findDraft(this.#store.group, this.key);
    this.#editor = draft && (this.#editor ?? new Editor(this.#store, draft, (isSaved) => this.#stopEditing(isSaved)));
    const mayChange = !draft && this.key !== "" && this.#store.may("write", this.key);
    // Writing a temporary value would also renew it, which is up to its owner.
    this.#edit.hidden = !(mayChange && entry?.kind === "value" && !entry.owner);
    this.#remove.hidden = !(mayChange && (entry?.kind === "value" || entry?.kind === "dir"));
    patch(this.#facts, entry && facts(entry));
    const body = this.#updateBody(entry);
    if (body.parentNode !== this.#body) fill(this.#body, body);
  }

  /** @param {Listing | null} entry */
  #updateBody(entry) {
    if (this.#editor) {
      this.#editor.noteChange(entry);
      return this.#editor.element;
    }
    if (entry?.kind === "value") {
      this.#value.setEntry(entry);
      return this.#value.element;
    }
    patch(this.#contents, contents(this.#store.group, entry));
    return this.#contents;
  }

  #startEditing() {
    if (!this.#entry) return;
    startDraft(this.#store.group, this.#entry);
    patch(this.#saved);
    this.#render();
    this.#editor?.focus();
  }

  /** @param {boolean} isSaved */
  #stopEditing(isSaved) {
    patch(this.#saved, isSaved && "Saved");
    this.#readSoon();
    this.#render();
    this.#edit.focus();
  }
}
