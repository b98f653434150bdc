// A text area with line numbers. Lines do not wrap, so only the visible numbers need to exist.

import { range } from "../lib/numbers.js";
import { h, patch, textArea } from "../ui/dom.js";

const LINE_HEIGHT = 20;
/** Browsers take seconds to insert longer texts as if they were typed. */
const UNDOABLE_LENGTH_MAX = 20_000;

export class CodeArea {
  #numbers = h("div");
  #lines = 1;

  /** @param {string} label @param {string} text */
  constructor(label, text) {
    this.input = textArea({ "aria-label": label, wrap: "off", required: true });
    this.input.value = text;
    const gutter = h("div", { class: "gutter", "aria-hidden": "true" }, this.#numbers);
    this.element = h("div", { class: "code-area" }, gutter, this.input);
    this.element.style.setProperty("--row-height", `${LINE_HEIGHT}px`);
    this.input.addEventListener("input", () => this.#count());
    this.input.addEventListener("scroll", () => this.#draw());
    this.input.addEventListener("keydown", (event) => this.#keepIndent(event));
    new ResizeObserver(() => this.#draw()).observe(this.input);
    this.#count();
  }

  /** @param {string} text */
  replace(text) {
    this.input.focus();
    this.input.select();
    this.#insert(text);
  }

  /** Inserts with execCommand if it can, because only that keeps the undo history. @param {string} text */
  #insert(text) {
    const { input } = this;
    if (input.readOnly || (text.length <= UNDOABLE_LENGTH_MAX && document.execCommand("insertText", false, text)))
      return;
    input.setRangeText(text, input.selectionStart, input.selectionEnd, "end");
    input.dispatchEvent(new Event("input"));
  }

  /** @param {KeyboardEvent} event */
  #keepIndent(event) {
    if (event.key !== "Enter" || event.ctrlKey || event.metaKey || event.isComposing) return;
    const above = this.input.value.slice(0, this.input.selectionStart);
    const indent = /^[ \t]+/.exec(above.slice(above.lastIndexOf("\n") + 1));
    if (!indent) return;
    event.preventDefault();
    this.#insert(`\n${indent[0]}`);
    // Unlike typing, inserting does not scroll to the caret.
    const bottom = (above.split("\n").length + 2) * LINE_HEIGHT;
    this.input.scrollTo(0, Math.max(this.input.scrollTop, bottom - this.input.clientHeight));
  }

  #count() {
    this.#lines = this.input.value.split("\n").length;
    this.element.style.setProperty("--lines", String(this.#lines));
    this.element.style.setProperty("--digits", String(String(this.#lines).length));
    this.#draw();
  }

  #draw() {
    const { scrollTop, clientHeight } = this.input;
    const first = Math.max(0, Math.floor(scrollTop / LINE_HEIGHT) - 1);
    const last = Math.min(this.#lines, Math.ceil((scrollTop + clientHeight) / LINE_HEIGHT));
    patch(this.#numbers, range(first + 1, last + 1).join("\n"));
    this.#numbers.style.top = `${first * LINE_HEIGHT - scrollTop}px`;
  }
}
