// Shows the lines in which two values differ.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Line } from "../lib/difference.js" */
/** @import { Key } from "../lib/key.js" */
import { isSame } from "../lib/bytes.js";
import { difference, withContext } from "../lib/difference.js";
import { asHex, editable } from "../lib/editable.js";
import { number, plural } from "../lib/format.js";
import { hasSecret, isSecretKey, MASK, mask } from "../lib/secrets.js";
import { button, h, patch } from "../ui/dom.js";
import { card, empty, muted } from "../ui/layout.js";
import { onReveal, textBlocks } from "../ui/text.js";

const ROWS_PER_STEP = 1000;
const COARSE = "Too many lines differ to match them. This shows all from the first change to the last.";

/** @param {string} title @param {Key} key @param {Bytes} before @param {Bytes} after */
export function diffCard(title, key, before, after) {
  const isHex = editable(before).isHex || editable(after).isHex;
  const [old, now] = [linesOf(key, before, isHex), linesOf(key, after, isHex)];
  const { lines, isCoarse } = difference(old.plain, now.plain);
  const count = (/** @type {Line["kind"]} */ kind) => lines.filter((line) => line.kind === kind).length;
  if (count("same") === lines.length) {
    return card(title, "", empty(isSame(before, after) ? "The value is the same." : "Only white space differs."));
  }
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
  /** @param {number} count */
  function show(count) {
    patch(
      list,
      rows.slice(0, count).map((row) => (typeof row === "number" ? gapRow(row) : lineRow(row, textOf(row)))),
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
  return card(title, [summary, more], list, isCoarse && h("footer", {}, COARSE));
}

/** @param {Key} key @param {Bytes} bytes @param {boolean} isHex */
function linesOf(key, bytes, isHex) {
  const { text } = isHex ? asHex(bytes) : editable(bytes);
  const plain = text ? text.split("\n") : [];
  const isAllSecret = isHex ? hasSecret(key, bytes) : isSecretKey(key);
  return { plain, masked: isAllSecret ? plain.map(() => MASK) : mask(text).split("\n") };
}

/** @param {number} count */
const gapRow = (count) => h("p", {}, plural(count, "unchanged line"));

/** @param {Line} line @param {string} text */
function lineRow({ kind, before, after }, text) {
  return h(
    /** @type {const} */ ({ same: "div", removed: "del", added: "ins" })[kind],
    {},
    h("span", {}, kind !== "added" && before + 1),
    h("span", {}, kind !== "removed" && after + 1),
    h("span", {}, { same: "", removed: "−", added: "+" }[kind]),
    h("div", {}, textBlocks(text)),
  );
}
