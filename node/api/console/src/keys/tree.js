// The tree of keys as an ARIA tree. Rows are virtualized, so the focus stays on the tree itself.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Row } from "./branch.js" */
import { clamp } from "../lib/numbers.js";
import { poll } from "../lib/tasks.js";
import { adjust } from "../route.js";
import { h } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { VirtualList } from "../ui/virtual-list.js";
import { isLoaded, TreeLoader } from "./tree-loader.js";
import { isOpen, treeRow } from "./tree-row.js";

const ROW_HEIGHT = 28;

export class Tree {
  #list = new VirtualList({ role: "tree", "aria-label": "Keys" }, ROW_HEIGHT, (index) => this.#renderRow(index));
  #notice = new Notice();
  #nothing = empty("No keys to show.");
  /** The row that the keyboard is on. */
  #cursor = 0;
  /** @type {Key} */
  #selected = "";
  #isRevealed = true;
  #loader;
  #loadSoon;
  element = h("div", { class: "column" }, this.#notice.element, this.#nothing, this.#list.element);

  /** @param {Store} store @param {AbortSignal} signal */
  constructor(store, signal) {
    this.#loader = new TreeLoader(store, signal);
    this.#loadSoon = poll(() => this.#load(), { everyMs: 2000, signal, report: this.#notice.report });
    this.#nothing.hidden = true;
    this.#list.onRender = () => this.#afterRender();
    this.#list.element.addEventListener("click", (event) => this.#onClick(event));
    this.#list.element.addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** Marks a key, and scrolls to it. @param {Key} key */
  select(key) {
    if (key === this.#selected) return;
    this.#selected = key;
    this.#isRevealed = false;
    this.#loadSoon();
    this.#render();
  }

  /** @param {number} index */
  #rowAt = (index) => this.#loader.root.rowAt(index);

  async #load() {
    if (this.element.hidden) return;
    if (!this.#isRevealed) await this.#reveal(this.#selected);
    const cursor = this.#cursor;
    const { branch, item } = this.#rowAt(cursor);
    await this.#loader.load(this.#list.visible.map(this.#rowAt));
    // The cursor stays on its key when other keys come or go.
    const position = item && branch.positionOf(item.key);
    if (position !== undefined && cursor === this.#cursor) this.#cursor = branch.indexOf(position);
    this.#nothing.hidden = this.#loader.root.size > 0;
    this.#render();
  }

  /** @param {Key} key */
  async #reveal(key) {
    const index = await this.#loader.reveal(key);
    if (key !== this.#selected) return;
    this.#isRevealed = true;
    this.#render();
    if (index === undefined) return;
    // Also shows some of the rows that follow.
    this.#list.reveal(index + Math.floor(this.#list.rowsPerPage / 4));
    this.#moveTo(index);
  }

  #render() {
    const { size } = this.#loader.root;
    this.#cursor = clamp(this.#cursor, 0, size - 1);
    this.#list.setCount(size);
  }

  /** @param {number} index */
  #renderRow(index) {
    const row = this.#rowAt(index);
    return treeRow(row, { index, hasCursor: index === this.#cursor, isSelected: row.item?.key === this.#selected });
  }

  #afterRender() {
    const { element, visible } = this.#list;
    element.setAttribute("aria-activedescendant", element.querySelector(".cursor")?.id ?? "");
    if (!visible.map(this.#rowAt).every(isLoaded)) this.#loadSoon();
  }

  /** @param {number} index */
  #moveTo(index) {
    this.#cursor = clamp(index, 0, this.#loader.root.size - 1);
    this.#list.reveal(this.#cursor);
  }

  /** @param {Row} row */
  #toggle(row) {
    const { branch, item, position } = row;
    if (item && isOpen(row)) branch.close(item.key);
    else if (item?.child_count || item?.isImplicit) branch.open(item, position);
    this.#render();
  }

  /** Shows a key. A directory also opens, and closes when it is chosen again. @param {Row} row */
  #choose(row) {
    if (!row.item) return;
    const { key } = row.item;
    if (!isOpen(row) || key === this.#selected) this.#toggle(row);
    this.#selected = key;
    this.#isRevealed = true;
    this.#render();
    adjust({ key, view: undefined });
  }

  /** @param {MouseEvent} event */
  #onClick({ target }) {
    if (!(target instanceof Element)) return;
    const index = target.closest("[data-index]")?.getAttribute("data-index");
    if (!index) return;
    this.#cursor = Number(index);
    if (target.closest(".toggle:not(:empty)")) this.#toggle(this.#rowAt(this.#cursor));
    else this.#choose(this.#rowAt(this.#cursor));
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const at = this.#cursor;
    const row = this.#rowAt(at);
    const parent = row.branch.parent?.indexOf(row.branch.position) ?? at;
    const action = {
      ArrowDown: () => this.#moveTo(at + 1),
      ArrowUp: () => this.#moveTo(at - 1),
      PageDown: () => this.#moveTo(at + this.#list.rowsPerPage),
      PageUp: () => this.#moveTo(at - this.#list.rowsPerPage),
      Home: () => this.#moveTo(0),
      End: () => this.#moveTo(Infinity),
      ArrowRight: () => (isOpen(row) ? this.#moveTo(at + 1) : this.#toggle(row)),
      ArrowLeft: () => (isOpen(row) ? this.#toggle(row) : this.#moveTo(parent)),
      Enter: () => this.#choose(row),
      " ": () => this.#choose(row),
    }[event.key];
    if (!action || event.altKey || event.metaKey) return;
    event.preventDefault();
    action();
  }
}
