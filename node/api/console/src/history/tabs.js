// Chooses between the present of a key, its history, and the keys that were removed below it.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { latestOnly } from "../lib/tasks.js";
import { adjust } from "../route.js";
import { button, h } from "../ui/dom.js";
import { historyView } from "./view.js";

const TABS = { "": "Now", history: "History", removed: "Removed keys" };

export class HistoryTabs {
  #tabs = Object.entries(TABS).map(([show, name]) => button(name, () => adjust({ show }), { value: show }));
  element = h("div", { class: "segments tabs", role: "group", "aria-label": "Time", hidden: true }, this.#tabs);
  /** @type {string | undefined} The tab that the address names. */
  chosen;
  /** @type {{ tab: string, element?: HTMLElement }} */
  #shown = { tab: "" };
  #nextView;
  #store;
  #key;

  /** @param {Store} store @param {Key} key @param {AbortSignal} signal */
  constructor(store, key, signal) {
    this.#store = store;
    this.#key = key;
    this.#nextView = latestOnly(signal);
  }

  /** Returns what to show instead of the present. @param {Entry | null} entry @param {boolean} isEditing */
  update(entry, isEditing) {
    // A key that does not exist may have been a directory.
    const recursive = entry?.kind !== "value";
    const isOffered = this.#store.keepsHistory && !isEditing && !entry?.owner && entry?.kind !== "lock";
    const wanted = this.chosen === "history" || (this.chosen === "removed" && recursive) ? this.chosen : "";
    // A restore changes the key, and must not close its own dialog.
    const isOpen = !isEditing && this.chosen === this.#shown.tab;
    const tab = (isOpen && this.#shown.tab) || (isOffered ? wanted : "");
    if (tab !== this.#shown.tab) {
      const [scope, view] = [{ recursive, removals_only: tab === "removed" }, this.#nextView()];
      this.#shown = { tab, element: tab ? historyView(this.#store, this.#key, scope, view) : undefined };
    }
    this.element.hidden = !isOffered && !tab;
    for (const button of this.#tabs) {
      button.ariaPressed = String(button.value === tab);
      button.hidden = button.value === "removed" && !recursive && tab !== "removed";
    }
    return this.#shown.element;
  }
}
