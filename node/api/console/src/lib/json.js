// Formats JSON token by token. JSON.stringify would round big numbers, reorder fields and drop repeated ones.

import { difference } from "./difference.js";

/** @typedef {{ text: string, kind?: "name" | "string" | "literal" }} Token */

/** One token of JSON: a string like `"a\"b"`, an empty `{}` or `[]`, a punctuation mark, or a literal like `1.5`. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
/** Without a limit, the output for deeply nested arrays would grow with the square of the input. */
const DEPTH_MAX = 24;

/** Why a text is not JSON, in the words of the browser. @param {string} text */
export function jsonFault(text) {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return /** @type {Error} */ (error).message.replace(/( in JSON)? at position \d+(?= \(line)/, "");
  }
}

/** Whether a text is a JSON object or array. A bare number or word is more likely text. @param {string} text */
export const isJsonDocument = (text) => /^\s*[[{]/.test(text) && !jsonFault(text);

/** @param {string} json Must be valid. @returns {Token[]} */
export function formatJson(json) {
  let depth = 0;
  const newLine = (/** @type {number} */ level) => (level > DEPTH_MAX ? "" : `\n${"  ".repeat(level)}`);
  return (json.match(TOKEN) ?? []).map((text, at, tokens) => {
    if (text === "{" || text === "[") return { text: text + newLine(++depth) };
    if (text === "}" || text === "]") return { text: newLine(--depth) + text };
    if (text === ",") return { text: text + newLine(depth) };
    if (text === ":") return { text: ": " };
    if (text.startsWith('"')) return { text, kind: tokens[at + 1] === ":" ? "name" : "string" };
    return { text: text.replace(/\s/g, ""), kind: "literal" };
  });
}

/** @param {string} json Must be valid. */
export const indented = (json) =>
  formatJson(json)
    .map(({ text }) => text)
    .join("");

/**
 * Puts JSON on one line, with the spacing of an earlier version. A new token is spaced like the last one in such a
 * place.
 * @param {string} json Must be valid.
 * @param {string} model Valid JSON on one line.
 */
export function onOneLine(json, model) {
  const [old, now] = [spacedTokens(model), spacedTokens(json)];
  const blanks = new Map(old.toReversed().map(({ place, blank }) => [place, blank]));
  const usual = blanks.get(",") ?? blanks.get(":") ?? "";
  const { lines } = difference(
    old.map(({ text }) => text),
    now.map(({ text }) => text),
  );
  let line = "";
  for (const { kind, before, after } of lines) {
    const [was, is] = [kind !== "added" && old[before], kind !== "removed" && now[after]];
    if (was) blanks.set(was.place, was.blank);
    if (is) line += (blanks.get(is.place) ?? (/^[,:]$/.test(is.place) ? usual : "")) + (was ? was.exact : is.text);
  }
  return line;
}

/** Each token with the blank before it. Its `place` is the punctuation that owns this blank. @param {string} json */
function spacedTokens(json) {
  let [previous, end] = ["", 0];
  return Array.from(json.matchAll(TOKEN), ({ 0: exact, index }) => {
    const text = exact.startsWith('"') ? exact : exact.replace(/\s/g, "");
    const place = /^[,:\]}]/.test(text) ? `before ${text}` : previous;
    const blank = json.slice(end, index);
    [previous, end] = [text, index + exact.length];
    return { text, exact, place, blank };
  });
}
