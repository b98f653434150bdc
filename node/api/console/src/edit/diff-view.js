// Shows the lines in which two values differ.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Line } from "../lib/difference.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
import { isSame, toText } from "../lib/bytes.js";
import { difference, differingPart, withContext } from "../lib/difference.js";
import { asHex, editable } from "../lib/editable.js";
import { number, plural } from "../lib/format.js";
import { hasSecret, isSecretKey, MASK, mask } from "../lib/secrets.js";
import { button, h, patch } from "../ui/dom.js";
import { card, empty, muted } from "../ui/layout.js";
import { marked, onReveal, textBlocks } from "../ui/text.js";

const ROWS_PER_STEP = 1000;
const COARSE = "Too many lines differ to match them. This shows all from the first change to the last.";
const LAYOUT = "The blanks of the JSON, the line endings or the byte order mark differ too.";

/**
 * A card with the diff of two values. It depends on no view, and masks secrets until one is clicked.
 * @param {string} title
 * @param {Key} key Decides whether the whole value is secret.
 * @param {Bytes} before Empty for a key that does not exist, as is `after`.
 * @param {Bytes} after
 */
export function diffCard(title, key, before, after) {
  if (isSame(before, after)) return card(title, "", empty("The value is the same."));
  const { texts, isHex, hidesLayout } = comparable(before, after);
  const [old, now] = [linesOf(key, before, texts[0], isHex), linesOf(key, after, texts[1], isHex)];
  const { lines, isCoarse } = difference(old.plain, now.plain);
  const count = (/** @type {Line["kind"]} */ kind) => lines.filter((line) => line.kind === kind).length;
  const partners = partnersOf(lines);
  const rows = withContext(lines);
  const list = h("div", { class: "difference", tabindex: 0 });
  list.style.setProperty("--digits", String(String(lines.length).length));
  const more = button("Show more lines", () => show(list.childElementCount + ROWS_PER_STEP));
  let isRevealed = false;

  /** @param {Line} line */
  function textOf({ kind, before, after }) {
    const plain = kind === "added" ? now.plain[after] : old.plain[before];
    // An edit elsewhere can make an unchanged line look secret on one side only.
    const sides = [kind !== "added" && old.masked[before], kind !== "removed" && now.masked[after]];
    return (!isRevealed && sides.find((masked) => masked && masked !== plain)) || plain || "";
  }
  /** @param {Line} line */
  function contentOf(line) {
    const partner = partners.get(line);
    if (!partner) return textBlocks(textOf(line));
    const parts = differingPart(textOf(line), textOf(partner));
    return parts[0] || parts[2] ? marked(parts) : textBlocks(parts[1]);
  }
  /** @param {number} count */
  function show(count) {
    patch(
      list,
      rows.slice(0, count).map((row) => (typeof row === "number" ? gapRow(row) : lineRow(row, contentOf(row)))),
    );
    more.hidden = count >= rows.length;
  }

  onReveal(list, () => {
    isRevealed = true;
    show(list.childElementCount);
    list.focus();
  });
  show(ROWS_PER_STEP);
  const summary = muted(`${plural(count("removed"), "line")} removed, ${number(count("added"))} added`);
  return card(
    title,
    [summary, more],
    list,
    isCoarse && h("footer", {}, COARSE),
    hidesLayout && h("footer", {}, LAYOUT),
  );
}

/**
 * Both values as the editor shows them, or exactly as they are stored if that would hide the difference.
 * @param {Bytes} before
 * @param {Bytes} after
 * @returns {{ texts: [string, string], isHex: boolean, hidesLayout?: boolean }}
 */
function comparable(before, after) {
  const [old, now] = [editable(before), editable(after)];
  if (old.isHex || now.isHex) return { texts: [asHex(before).text, asHex(after).text], isHex: true };
  if (old.text === now.text) return { texts: [toText(before) ?? "", toText(after) ?? ""], isHex: false };
  const hidesLayout = before.length > 0 && after.length > 0 && !isSame(old.encode(now.text), after);
  return { texts: [old.text, now.text], isHex: false, hidesLayout };
}

/** Pairs each line with the one line that replaces it, in both directions. @param {Line[]} lines */
function partnersOf(lines) {
  /** @type {Map<Line, Line>} */
  const partners = new Map();
  for (const [at, line] of lines.entries()) {
    const next = lines[at + 1];
    const isAlone = [at - 1, at + 2].every((at) => (lines[at]?.kind ?? "same") === "same");
    if (isAlone && line.kind === "removed" && next?.kind === "added") partners.set(line, next).set(next, line);
  }
  return partners;
}

/** @param {Key} key @param {Bytes} bytes @param {string} text @param {boolean} isHex */
function linesOf(key, bytes, text, isHex) {
  const plain = text ? text.split("\n") : [];
  const isAllSecret = isHex ? hasSecret(key, bytes) : isSecretKey(key);
  return { plain, masked: isAllSecret ? plain.map(() => MASK) : mask(text).split("\n") };
}

/** @param {number} count */
const gapRow = (count) => h("p", {}, plural(count, "unchanged line"));

/** @param {Line} line @param {Content} content */
function lineRow({ kind, before, after }, content) {
  return h(
    /** @type {const} */ ({ same: "div", removed: "del", added: "ins" })[kind],
    {},
    h("span", {}, kind !== "added" && before + 1),
    h("span", {}, kind !== "removed" && after + 1),
    h("span", {}, { same: "", removed: "−", added: "+" }[kind]),
    h("div", {}, content),
  );
}
