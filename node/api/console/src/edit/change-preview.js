// The changes in the preview of an import, a restore, a copy or a move. Each can be found, and left out.

/** @import { Key } from "../lib/key.js" */
/** @import { Change } from "./change-list.js" */
/** @import { LeftOut } from "./left-out.js" */
import { number } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { button, fill, h, patch, textInput } from "../ui/dom.js";
import { card } from "../ui/layout.js";
import { changeList } from "./change-list.js";

/** @typedef {Change & { except: Key }} PreviewRow `except` is the key that leaves this change out. */

/** A preview can have 100,000 rows, which would stall the page. So it renders this many more on each request. */
const ROWS_PER_STEP = 100;

export class ChangePreview {
  /** @type {PreviewRow[]} */
  #rows = [];
  #limit = ROWS_PER_STEP;
  #isLocked = false;
  #search = textInput({ type: "search", placeholder: "Filter by key", "aria-label": "Filter the changes" });
  #count = h("span", { class: "grow muted", "aria-live": "polite" });
  #more = button("Show more keys", () => this.#showMore());
  #table = h("div");
  #titles;
  #leftOut;

  /** @param {[string, string]} titles Of the columns for the values. @param {LeftOut} leftOut */
  constructor(titles, leftOut) {
    this.#titles = titles;
    this.#leftOut = leftOut;
    this.element = card("Changes", this.#search, this.#table, h("footer", { class: "bar" }, this.#count, this.#more));
    this.element.hidden = true;
    this.#search.addEventListener("input", () => {
      this.#limit = ROWS_PER_STEP;
      this.#render();
      this.#table.firstElementChild?.scrollTo({ top: 0 });
    });
    // Enter in the search field or on a check box would submit the form.
    this.element.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && event.target instanceof HTMLInputElement) event.preventDefault();
    });
  }

  /**
   * Shows the changes of a preview, with those that are left out.
   * @param {PreviewRow[]} changes
   * @param {(row: PreviewRow) => number} rank Sorts the rows before their keys do.
   */
  show(changes, rank = () => 0) {
    const rows = this.#leftOut.complete(changes).map((row) => ({ row, path: row.name.replaceAll(".", "\0") }));
    rows.sort((a, b) => rank(a.row) - rank(b.row) || (a.path < b.path ? -1 : 1));
    this.#rows = [...this.#leftOut.missingRows(), ...rows.map(({ row }) => row)];
    this.#isLocked = false;
    this.#render();
  }

  /** Disables the check boxes until the next preview. */
  lock() {
    this.#isLocked = true;
    this.#render();
  }

  #showMore() {
    this.#limit += ROWS_PER_STEP;
    this.#render();
    if (this.#more.hidden) this.#search.focus({ preventScroll: true });
  }

  #render() {
    const text = this.#search.value.trim().toLowerCase();
    const matches = text ? this.#rows.filter(({ name }) => showKey(name).toLowerCase().includes(text)) : this.#rows;
    const shown = matches.slice(0, this.#limit);
    const list = changeList("Action", ...this.#titles);
    list.add(shown.map((row) => ({ ...row, checkbox: this.#leftOut.checkbox(row, this.#isLocked) })));
    this.#replaceTable(list.element);
    const hidden = this.#rows.length - matches.length;
    patch(
      this.#count,
      `Showing ${number(shown.length)} of ${number(matches.length)}.`,
      hidden > 0 && ` The filter hides ${number(hidden)} more, and does not leave them out.`,
    );
    this.#more.hidden = shown.length === matches.length;
    this.element.hidden = this.#rows.length === 0;
  }

  /** Keeps the scroll position, and the focus on a check box. @param {HTMLElement} table */
  #replaceTable(table) {
    const focused = [...this.#table.querySelectorAll("input")].find((box) => box === document.activeElement);
    const top = this.#table.firstElementChild?.scrollTop;
    fill(this.#table, table);
    table.scrollTo({ top });
    [...table.querySelectorAll("input")].find(({ name }) => name === focused?.name)?.focus({ preventScroll: true });
  }
}
