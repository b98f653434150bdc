// Formats JSON token by token. JSON.stringify would round big numbers, reorder fields and drop repeated ones.

/** @typedef {{ text: string, kind?: "name" | "string" | "literal" }} Token */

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

/** A bare number or word is more likely meant as text. @param {string} text */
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

/** @param {string} json Must be valid. @param {string} space Follows each comma and colon. */
export function onOneLine(json, space) {
  const tight = (/** @type {string} */ token) => (token.startsWith('"') ? token : token.replace(/\s/g, ""));
  return (json.match(TOKEN) ?? [])
    .map((token) => (token === "," || token === ":" ? token + space : tight(token)))
    .join("");
}
