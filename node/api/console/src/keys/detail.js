// The pane of the chosen key. It shows the key, and opens an editor only on request.

import { statusListeners } from "../api/cluster.js";
import { askToCopy } from "../edit/copy.js";
import { dropDraft, findDraft, isEditable, startDraft } from "../edit/drafts.js";
import { Editor } from "../edit/editor.js";
import { askToRelease } from "../edit/release.js";
import { askToRemove } from "../edit/remove.js";
import { askToUndo, findSave } from "../edit/undo.js";
import { HistoryTabs } from "../history/tabs.js";
import { href } from "../route.js";
import { askToExport } from "../transfer/export.js";
import { askToImport } from "../transfer/import.js";
/** @import { Entry, Listing, Store } from "../api/store.js" */
/** @import { Draft } from "../edit/drafts.js" */
/** @import { Key } from "../lib/key.js" */
import { button, fill, h, patch } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { onReveal } from "../ui/text.js";
import { contents } from "./contents.js";
import { aboveNote, breadcrumbs, facts } from "./facts.js";
import { follow } from "./follow.js";
import { ValueView } from "./value-view.js";

export class Detail {
  #edit = button("Edit", () => this.#startEditing(), { hidden: true });
  #remove = button("Remove", () => askToRemove(this.#store, this.key, this.#signal), { hidden: true });
  #undo = button("Undo save", () => this.#act(askToUndo, this.#entry, "Undone"), { hidden: true });
  #release = button("Release", () => this.#act(askToRelease, this.#holder, "Released"), { hidden: true });
  #export = button("Export", () => askToExport(this.#store, this.key, this.#signal), { hidden: true });
  #import = button("Import", () => askToImport(this.#store, this.key, this.#signal), { hidden: true });
  #copy = button("Copy to…", () => askToCopy(this.#store, "copy", this.key, this.#signal), { hidden: true });
  #move = button("Move to…", () => askToCopy(this.#store, "move", this.key, this.#signal), { hidden: true });
  #failure = new Notice();
  /** @type {Set<Key>} The children whose secrets are shown. */
  #revealed = new Set();
  #saved = h("span", { role: "status", class: "muted" });
  #facts = h("dl", { class: "facts" });
  #note = h("div", { class: "stack" });
  #contents = h("div", {}, empty("Loading…"));
  #body = h("div", { class: "column" }, this.#contents);
  /** @type {Listing | null} */
  #entry = null;
  #hasRead = false;
  /** @type {Editor | undefined} */
  #editor;
  #readSoon = () => {};
  #value;
  #tabs;
  #compare;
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
    this.#value = new ValueView(store.space, () => this.#render());
    this.#tabs = new HistoryTabs(store, key, signal);
    this.#compare = h(
      "a",
      { class: "button", href: href({ page: "compare", space: store.space, key }), hidden: true },
      "Compare",
    );
    const notice = new Notice();
    const transfers = [this.#compare, this.#export, this.#import, this.#copy, this.#move];
    const buttons = [this.#undo, this.#edit, ...transfers, this.#release, this.#remove];
    const actions = h("div", { class: "bar" }, this.#saved, buttons);
    const header = h("header", { class: "bar" }, breadcrumbs(store, key), actions);
    this.element = h(
      "div",
      { class: "detail stack", tabindex: -1 },
      header,
      notice.element,
      this.#failure.element,
      this.#facts,
      this.#note,
      this.#tabs.element,
      this.#body,
    );
    onReveal(this.#contents, (mask) => {
      this.#revealed.add(mask.closest("[data-key]")?.getAttribute("data-key") ?? "");
      this.#render();
    });
    if (!store.may("read", key)) {
      this.#showNotes();
      patch(
        this.#contents,
        empty(key ? "You may not read this key." : "The tree shows the prefixes that you may read."),
      );
      return;
    }
    const update = (/** @type {Listing | null} */ entry) => {
      this.#entry = entry;
      this.#hasRead = true;
      this.#render();
      onRead(entry);
    };
    const report = (/** @type {unknown} */ error) => {
      notice.report(error);
      this.#contents.hidden = Boolean(error) && !this.#entry;
    };
    // Show the user's draft even if no node answers.
    if (findDraft(store.space, key)) this.#render();
    this.#readSoon = follow(store, key, update, { signal, report });
    // The depth, the usage and the history of a keyspace come with the status, which may arrive after the key.
    const onStatus = () => this.#hasRead && this.#render();
    statusListeners.add(onStatus);
    signal.addEventListener("abort", () => statusListeners.delete(onStatus));
  }

  /** @param {string | undefined} view @param {string | undefined} tab */
  setView(view, tab) {
    this.#value.setView(view);
    this.#tabs.chosen = tab;
    if (this.#hasRead) this.#render();
  }

  #render() {
    const entry = this.#entry;
    const draft = findDraft(this.#store.space, this.key);
    this.#editor =
      draft &&
      (this.#editor ?? new Editor(this.#store, draft, this.#signal, (isSaved) => this.#stopEditing(draft, isSaved)));
    patch(this.#facts, entry && facts(this.#store, entry));
    this.#showNotes();
    const body = this.#updateBody(entry);
    if (body.parentNode !== this.#body) fill(this.#body, body);
    this.#offerActions(draft ? null : entry);
    this.#offerTransfers(entry);
  }

  /** Says why actions are missing or disabled. */
  #showNotes() {
    const denial = this.#store.denial(this.key, (this.#holder ?? this.#entry)?.owner);
    patch(this.#note, denial && h("p", { class: "tip" }, denial), aboveNote(this.#store, this.key));
  }

  /** An import can also create the directory. @param {Listing | null} entry */
  #offerTransfers(entry) {
    const isDirectory = entry?.kind === "dir" && !entry.owner && !entry.isStale;
    const isMissing = !entry && !this.#editor && !this.#store.staleness;
    this.#compare.hidden = !isDirectory;
    this.#export.hidden = !isDirectory;
    this.#import.hidden = !((isDirectory || isMissing) && this.#store.may("write", this.key));
  }

  /** Hides every action that would fail. @param {Entry | null} entry */
  #offerActions(entry) {
    const canChange = entry && !entry.isImplicit && this.#store.canChange(this.key, (this.#holder ?? entry).owner);
    this.#edit.hidden = !(canChange && isEditable(entry));
    this.#undo.hidden = !(canChange && findSave(this.#store.space, entry));
    this.#release.hidden = !(canChange && this.#holder);
    this.#remove.hidden = !(canChange && (entry.kind === "value" || entry.kind === "dir"));
    const isPermanent = entry && !entry.isImplicit && !entry.owner && ["value", "dir"].includes(entry.kind);
    this.#copy.hidden = !(isPermanent && this.key && this.#store.writable.length > 0);
    this.#move.hidden = !(isPermanent && canChange);
    patch(this.#edit, this.#value.isMasked ? "Reveal and edit" : "Edit");
  }

  get #holder() {
    return this.#entry?.children.find(({ fencing_token }) => fencing_token !== undefined);
  }

  /**
   * @param {(store: Store, entry: Entry, signal: AbortSignal) => Promise<boolean>} action
   * @param {Entry | null | undefined} entry
   * @param {string} result
   */
  async #act(action, entry, result) {
    this.#failure.clear();
    try {
      if (!entry || !(await action(this.#store, entry, this.#signal))) return;
      patch(this.#saved, result);
    } catch (error) {
      this.#failure.failWrite(error);
    }
    this.#readSoon();
    this.element.focus();
  }

  /** @param {Listing | null} entry */
  #updateBody(entry) {
    const past = this.#tabs.update(entry, Boolean(this.#editor));
    if (entry?.kind === "value") this.#value.setEntry(entry);
    if (this.#editor) {
      if (this.#hasRead) this.#editor.recordChange(entry);
      return this.#editor.element;
    }
    if (past) return past;
    if (entry?.kind === "value") return this.#value.element;
    patch(this.#contents, contents(this.#store.space, this.key, entry, this.#revealed));
    return this.#contents;
  }

  #startEditing() {
    if (!this.#entry) return;
    startDraft(this.#store.space, this.#entry);
    patch(this.#saved);
    this.#failure.clear();
    this.#render();
    this.#editor?.focus();
  }

  /** @param {Draft} draft @param {boolean} isSaved */
  async #stopEditing(draft, isSaved) {
    // Read the key again. Otherwise the old value would show for a moment, and the next edit could begin with it.
    if (isSaved) this.#entry = await this.#store.read(this.key, { limit: 1 }, this.#signal).catch(() => this.#entry);
    dropDraft(draft);
    patch(this.#saved, isSaved && "Saved");
    this.#readSoon();
    this.#editor = undefined;
    if (this.#hasRead) this.#render();
    else fill(this.#body, this.#contents);
    this.#edit.focus();
  }
}
