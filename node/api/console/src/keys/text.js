// Shows text of any length and content.

import { escapeCharacter } from "../lib/key.js";
import { h } from "../ui/dom.js";

/** Controls other than tabs and line endings, and characters that hide in text or reorder it. */
const INVISIBLE = /((?:(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\ufeff])+)/u;
/** Ends with a line where it can. */
const BLOCK = /.{1,8000}(?:\n|$)|.{1,8000}/gsu;
/** More marks than this in one block would slow the page down. */
const MARKS_MAX = 100;

/** @param {string} text */
export function visibleText(text) {
  const parts = text.split(INVISIBLE).map((part, at) => (at % 2 ? Array.from(part, escapeCharacter).join("") : part));
  if (parts.length > 2 * MARKS_MAX) return [parts.join("")];
  return parts.map((part, at) => (at % 2 ? h("span", { class: "escape" }, part) : part));
}

/** Cuts long text into blocks, which the browser lays out only when they come into view. @param {string} text */
export function textBlocks(text) {
  return (text.match(BLOCK) ?? []).map((block, at) => h("div", { class: at > 0 && "lazy" }, visibleText(block)));
}
