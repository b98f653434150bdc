// A line diff with a bound on its work.

import { diffArrays } from "diff";
import { range } from "./numbers.js";

/**
 * `before` and `after` count the lines of each text above this one.
 * @typedef {{ kind: "same" | "removed" | "added", before: number, after: number }} Line
 */

const EDITS_MAX = 2000;
/** Few edits can take long too, if many lines are equal. The page does not respond meanwhile. */
const TIME_MAX_MS = 1000;
const CONTEXT_LINES = 3;

/**
 * All lines of both texts, with the fewest changes. If finding those costs too much, the result `isCoarse`: it replaces
 * everything from the first to the last line that differs.
 * @param {string[]} old
 * @param {string[]} now
 */
export function difference(old, now) {
  const shorter = Math.min(old.length, now.length);
  let head = 0;
  while (head < shorter && old[head] === now[head]) head++;
  let tail = 0;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const [removed, added] = [old.slice(head, old.length - tail), now.slice(head, now.length - tail)];
  const replacement = [...times(removed.length, "removed"), ...times(added.length, "added")];
  const edits = head + tail === shorter ? replacement : fewestEdits(removed, added);
  let [before, after] = [0, 0];
  const lines = [...times(head, "same"), ...(edits ?? replacement), ...times(tail, "same")].map((kind) => ({
    kind,
    before: kind === "added" ? before : before++,
    after: kind === "removed" ? after : after++,
  }));
  return { lines, isCoarse: !edits };
}

/** The changed lines with context. A number stands for that many skipped lines. @param {Line[]} lines */
export function withContext(lines) {
  /** @type {(Line | number)[]} */
  const rows = [];
  let skipped = 0;
  for (const [at, line] of lines.entries()) {
    const isNear = lines
      .slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1)
      .some(({ kind }) => kind !== "same");
    if (isNear) rows.push(...(skipped ? [skipped, line] : [line]));
    skipped = isNear ? 0 : skipped + 1;
  }
  return skipped ? [...rows, skipped] : rows;
}

/** @param {number} count @param {Line["kind"]} kind */
const times = (count, kind) => range(0, count).map(() => kind);

/** @param {string[]} old @param {string[]} now */
function fewestEdits(old, now) {
  const runs = diffArrays(old, now, { maxEditLength: EDITS_MAX, timeout: TIME_MAX_MS });
  return runs?.flatMap(({ count, added, removed }) => times(count, added ? "added" : removed ? "removed" : "same"));
}

/**
 * Splits a text into the start that it shares with another one, the rest, and the shared end.
 * @param {string} text
 * @param {string} other
 * @returns {[string, string, string]}
 */
export function differingPart(text, other) {
  const shorter = Math.min(text.length, other.length);
  let head = 0;
  while (head < shorter && text[head] === other[head]) head++;
  let tail = 0;
  while (head + tail < shorter && text.at(-1 - tail) === other.at(-1 - tail)) tail++;
  // Do not split a word unless it is very long, nor a surrogate pair or CRLF.
  if (text !== other) {
    head -= /\b\w{1,16}$/.exec(text.slice(Math.max(0, head - 17), head))?.[0].length ?? 0;
    tail -= /^\w{1,16}\b/.exec(text.slice(text.length - tail, text.length - tail + 17))?.[0].length ?? 0;
  }
  if (/[\ud800-\udbff\r]/.test(text[head - 1] ?? "")) head--;
  if (tail > 0 && /[\udc00-\udfff\n]/.test(text.at(-tail) ?? "")) tail--;
  const end = text.length - tail;
  return [text.slice(0, head), text.slice(head, end), text.slice(end)];
}
