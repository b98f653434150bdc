// Shows text of any length and content.

import { escapeCharacter } from "../lib/key.js";
import { MASK } from "../lib/secrets.js";
import { h } from "./dom.js";

/** Controls other than tabs and line endings, and characters that hide in text or reorder it. */
const INVISIBLE = /((?:(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\ufeff])+)/u;
/** A block of text, which ends at a line break if it can. */
const BLOCK = /.{1,8000}(?:\n|$)|.{1,8000}/gsu;
/** More marks than this in one block would slow the page down. */
const MARKS_MAX = 100;
const EXCERPT_LENGTH = 60;
const CONTEXT_LENGTH = 20;

/** @param {string} text */
export function visibleText(text) {
  const parts = text.split(INVISIBLE).map((part, at) => (at % 2 ? Array.from(part, escapeCharacter).join("") : part));
  if (parts.length > 2 * MARKS_MAX) return [parts.join("")];
  return parts.flatMap((part, at) => (at % 2 ? [h("span", { class: "escape" }, part)] : withMasks(part)));
}

/** @param {string} text @returns {(HTMLElement | string)[]} */
function withMasks(text) {
  const attributes = { type: "button", class: "secret", title: "Reveal secret", "aria-label": "Reveal secret" };
  return text.split(MASK).flatMap((part, at) => (at ? [h("button", attributes), part] : [part]));
}

/** Handles clicks on the masks in an element. @param {HTMLElement} element @param {(mask: Element) => void} reveal */
export function onReveal(element, reveal) {
  element.addEventListener(
    "click",
    ({ target }) => target instanceof Element && target.matches(".secret") && reveal(target),
  );
}

/** Cuts long text into blocks, which the browser lays out only when they come into view. @param {string} text */
export function textBlocks(text) {
  return (text.match(BLOCK) ?? []).map((block, at) => h("div", { class: at > 0 && "lazy" }, visibleText(block)));
}

/** Text with a part that stands out. @param {[string, string, string]} parts */
export const marked = ([head, part, tail]) => [
  ...visibleText(head),
  part && h("mark", {}, visibleText(part)),
  ...visibleText(tail),
];

/**
 * Shortens a text to the surroundings of a part. A mask counts as one character, so that it is never cut.
 * @param {[string, string, string]} parts
 * @returns {[string, string, string]}
 */
export function excerpt([head, part, tail]) {
  const before = characters(head.slice(-EXCERPT_LENGTH * MASK.length));
  const [inside, after] = [beginning(part, EXCERPT_LENGTH), beginning(tail, part ? CONTEXT_LENGTH : EXCERPT_LENGTH)];
  const start = before.length > 2 * CONTEXT_LENGTH ? `…${before.slice(-CONTEXT_LENGTH).join("")}` : head;
  return [start, inside, inside === part ? after : ""];
}

/** @param {string} text @param {number} length */
function beginning(text, length) {
  const kept = characters(text.slice(0, length * MASK.length))
    .slice(0, length)
    .join("");
  return kept === text ? text : `${kept}…`;
}

/** @param {string} text @returns {string[]} */
const characters = (text) => text.match(/\u2060•{8}|./gsu) ?? [];
