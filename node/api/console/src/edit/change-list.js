// A table of keys that differ between two states. A row shows where its values differ, and opens to all changed lines.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
import { toText } from "../lib/bytes.js";
import { differingPart } from "../lib/difference.js";
import { number, size } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { isSecretKey, MASK, mask } from "../lib/secrets.js";
import { button, h, patch } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { muted } from "../ui/layout.js";
import { excerpt, marked, onReveal } from "../ui/text.js";
import { diffCard } from "./diff-view.js";

/**
 * @typedef {Bytes | string | undefined} Side A value, a word like "directory", or nothing if the key does not exist.
 *
 * @typedef {object} Change
 * @property {string} label Like "created".
 * @property {Key} key The whole key, which decides whether the values are secret.
 * @property {Key} name The part of the key that is shown.
 * @property {Side} before
 * @property {Side} after
 * @property {Content} [aside] Appears below the changed lines.
 * @property {HTMLElement | false} [checkbox] Comes before the label.
 * @property {HTMLElement | false} [button] For a table with a last column.
 */

/** Larger values get no excerpt, because masking the secrets in many of them would stall the page. */
const EXCERPTED_BYTES_MAX = 100_000;

/**
 * Creates the table. The arguments are the titles of its columns.
 * @param {string} action
 * @param {string} before
 * @param {string} after
 * @param {string[]} last The title of a column for buttons, if there is one.
 */
export function changeList(action, before, after, ...last) {
  const head = [action, "Key", before, after, ...last].map((title) => h("th", { scope: "col" }, title));
  const body = h("tbody");
  return {
    element: h("div", { class: "changes table" }, h("table", {}, h("thead", {}, h("tr", {}, head)), body)),
    /** @param {Change[]} changes */
    add: (changes) => body.append(...changes.map(changeRow)),
    /** Adds a row that spans all columns. @param {string} style @param {Content} content */
    addWide: (style, content) =>
      body.append(h("tr", { class: `details ${style}` }, h("td", { colspan: head.length }, content))),
  };
}

/** @param {Change} change */
function changeRow(change) {
  const { label, key, name, before, after, aside } = change;
  const title = h("code", {}, breakable(showKey(name)));
  const hasValue = typeof before === "object" || typeof after === "object";
  const opener = button([icon("closed"), title], toggle, { class: "opener", "aria-expanded": "false" });
  const cells = [h("td"), h("td")];
  const tone = (before === undefined && "added") || (after === undefined && "removed") || "changed";
  const action = h("td", {}, change.checkbox ? h("label", {}, change.checkbox, label) : label);
  const row = h("tr", { class: tone }, action, h("td", {}, hasValue ? opener : title), cells);
  if (change.button !== undefined) row.append(h("td", {}, change.button));
  /** @type {HTMLElement | undefined} */
  let details;

  function toggle() {
    const bytes = (/** @type {Side} */ side) => (typeof side === "object" ? side : new Uint8Array());
    const lines = () => diffCard(showKey(name), key, bytes(before), bytes(after));
    details ??= h("tr", { class: "details" }, h("td", { colspan: row.cells.length }, lines(), aside));
    if (details.isConnected) details.remove();
    else row.after(details);
    opener.ariaExpanded = String(details.isConnected);
  }
  /** @param {boolean} isRevealed */
  function show(isRevealed) {
    const sides = excerpts(change, isRevealed);
    for (const [at, cell] of cells.entries()) patch(cell, sides[at]);
  }

  onReveal(row, () => {
    show(true);
    opener.focus();
  });
  show(false);
  return row;
}

/** Lets a line end after each dot. @param {string} key */
const breakable = (key) => key.split(/(?<=\.)/).flatMap((segment, at) => (at ? [h("wbr"), segment] : [segment]));

/** @param {Change} change @param {boolean} isRevealed @returns {Content[]} */
function excerpts({ key, before, after }, isRevealed) {
  if ([before, after].some((side) => side && side.length > EXCERPTED_BYTES_MAX)) {
    return [before, after].map((side) => side && muted(typeof side === "object" ? size(side.length) : side));
  }
  const plain = [before, after].map((side) => (typeof side === "object" ? toText(side) : undefined));
  const texts = plain.map((text) => (!text || isRevealed ? text : masked(key, text)));
  const ending = plain.every((text) => !text || text.includes("\r\n")) ? /\r?\n/ : "\n";
  const { line, note } = firstDifference(plain[0], plain[1]);
  return [before, after].map((side, at) => {
    if (typeof side !== "object") return side && muted(side);
    if (!texts[at]) return muted(texts[at] === "" ? "empty" : "binary");
    const [own = "", other] = [texts[at], texts[1 - at]].map((text) => text && (text.split(ending)[line] ?? ""));
    const isMultiline = plain.some((text) => text?.trimEnd().includes("\n")) || line > 0;
    return [h("code", {}, marked(excerpt(partsOf(own, other)))), isMultiline && h("small", {}, note)];
  });
}

/** Masks the secrets in a text, and keeps its line breaks. @param {Key} key @param {string} text */
const masked = (key, text) => (isSecretKey(key) ? text.replace(/.+/g, MASK) : mask(text));

/** The line to show of two texts, and a note on the others. @param {string} [before] @param {string} [after] */
function firstDifference(before, after) {
  if (!before || !after)
    return { line: 0, note: `line 1 of ${number((before || after || "").trimEnd().split("\n").length)}` };
  const [old, now] = [before.split("\n"), after.split("\n")];
  const differing = (old.length > now.length ? old : now).flatMap((_, at) => (old[at] === now[at] ? [] : at));
  const [line = 0] = differing;
  return { line, note: `line ${number(line + 1)}${differing.length > 1 ? ", and more below" : ""}` };
}

/** @param {string} text @param {string | undefined} other @returns {[string, string, string]} */
function partsOf(text, other) {
  if (other === undefined) return ["", "", text];
  // If the masked lines are equal, the difference is in a secret.
  const start = text === other ? Math.max(0, text.indexOf(MASK)) : undefined;
  return start === undefined ? differingPart(text, other) : [text.slice(0, start), "", text.slice(start)];
}
