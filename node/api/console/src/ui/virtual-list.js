// A virtual list: scrolls through any number of rows, of which only the visible ones are in the DOM.

/** @import { Attributes } from "./dom.js" */
import { clamp, range } from "../lib/numbers.js";
import { h } from "./dom.js";

/** Browsers limit the height of an element. In longer lists, one pixel of scrolling stands for several. */
const HEIGHT_MAX = 6_000_000;
const OVERSCAN_ROWS = 6;

export class VirtualList {
  #rows = h("div", { role: "none" });
  #spacer = h("div", { role: "none" }, this.#rows);
  #count = 0;
  /** The scroll position if the list had its full height. */
  #offset = 0;
  /** The scrollTop that corresponds to the offset. Any other value means that the user has scrolled. */
  #scrollTop = 0;
  #rowHeight;
  #renderRow;

  /** @param {Attributes} attributes @param {number} rowHeight @param {(index: number) => HTMLElement} renderRow */
  constructor(attributes, rowHeight, renderRow) {
    this.#rowHeight = rowHeight;
    this.#renderRow = renderRow;
    this.element = h("div", { tabindex: 0, ...attributes }, this.#spacer);
    this.element.classList.add("virtual");
    this.element.style.setProperty("--row-height", `${rowHeight}px`);
    this.element.addEventListener("scroll", () => this.setCount(this.#count));
    this.element.addEventListener("wheel", (event) => this.#onWheel(event), { passive: false });
    new ResizeObserver(() => requestAnimationFrame(() => this.setCount(this.#count))).observe(this.element);
  }

  /** Called after the rows have been drawn. */
  onRender = () => {};

  get rowsPerPage() {
    return Math.floor(this.element.clientHeight / this.#rowHeight);
  }

  /** The indexes of the rows that exist. */
  get visible() {
    const first = Math.floor(this.#offset / this.#rowHeight);
    return range(Math.max(0, first - OVERSCAN_ROWS), Math.min(this.#count, first + this.rowsPerPage + OVERSCAN_ROWS));
  }

  /** Sets the number of rows, and redraws them. @param {number} count */
  setCount(count) {
    const { scrollTop, clientHeight } = this.element;
    if (clientHeight > 0 && scrollTop !== this.#scrollTop) this.#offset = scrollTop * this.#scale;
    this.#count = count;
    this.#spacer.style.height = `${Math.min(this.#height, HEIGHT_MAX)}px`;
    this.#scrollTo(this.#offset);
  }

  /** Scrolls as little as possible to show a row. @param {number} index */
  reveal(index) {
    const top = index * this.#rowHeight;
    this.#scrollTo(Math.min(top, Math.max(this.#offset, top + this.#rowHeight - this.element.clientHeight)));
  }

  get #height() {
    return this.#count * this.#rowHeight;
  }

  get #scale() {
    const { clientHeight } = this.element;
    return Math.max(1, (this.#height - clientHeight) / (HEIGHT_MAX - clientHeight));
  }

  /** Keeps the wheel at its usual speed in a scaled list. @param {WheelEvent} event */
  #onWheel(event) {
    if (this.#scale === 1 || event.ctrlKey) return;
    event.preventDefault();
    this.#scrollTo(this.#offset + event.deltaY * (event.deltaMode === event.DOM_DELTA_PIXEL ? 1 : this.#rowHeight));
  }

  /** @param {number} offset */
  #scrollTo(offset) {
    this.#offset = clamp(offset, 0, this.#height - this.element.clientHeight);
    const scrollTop = this.#offset / this.#scale;
    // Setting it needlessly would stop the browser's own smooth scrolling.
    if (Math.abs(this.element.scrollTop - scrollTop) >= 1) this.element.scrollTop = scrollTop;
    this.#scrollTop = this.element.scrollTop;
    this.#render();
  }

  #render() {
    const indexes = this.visible;
    const present = [...this.#rows.children];
    // Unchanged rows stay in place, so that a click or touch on them is not lost.
    const wanted = indexes.map(this.#renderRow).map((row) => present.find((old) => old.isEqualNode(row)) ?? row);
    for (const old of present) if (!wanted.includes(old)) old.remove();
    for (const [at, row] of wanted.entries()) {
      if (!row.parentNode) this.#rows.insertBefore(row, this.#rows.children.item(at));
    }
    this.#rows.style.top = `${Math.round(this.#scrollTop + (indexes[0] ?? 0) * this.#rowHeight - this.#offset)}px`;
    this.onRender();
  }
}
