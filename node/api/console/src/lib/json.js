// Formats JSON token by token. JSON.stringify would round big numbers, reorder fields and drop repeated ones.

/** @typedef {{ text: string, kind?: "name" | "string" | "literal" }} Token */

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
/** Without a limit, the output for deeply nested arrays would grow with the square of the input. */
const DEPTH_MAX = 24;

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** A bare number or word is more likely meant as text. @param {string} text */
export const isJsonDocument = (text) => /^\s*[[{]/.test(text) && isJson(text);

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
