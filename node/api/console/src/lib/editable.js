// Round-trips a value through a text area without changing a byte, although a text area turns line endings into LF.

/** @import { Bytes } from "./bytes.js" */
import { fromHex, fromText, toHex, toText } from "./bytes.js";
import { indented, isJsonDocument, onOneLine } from "./json.js";

/** @typedef {{ text: string, isHex: boolean, isFolded?: boolean, note: string, encode: (text: string) => Bytes }} Editable */

const BOM = "\ufeff";
/** A text area would not show these. */
const CONTROL = /[^\P{Cc}\t\r\n]/u;

/** @param {Bytes} bytes @returns {Editable} */
export function editable(bytes) {
  const original = toText(bytes);
  if (original === undefined || CONTROL.test(original)) {
    return asHex(bytes, "This value is binary, so you edit it as hex.");
  }
  const endings = new Set(original.match(/\r\n?|\n/g));
  if (endings.size > 1) return asHex(bytes, "This value mixes line endings, so you edit it as hex.");
  const [ending = "\n"] = endings;
  const bom = original.startsWith(BOM) ? BOM : "";
  const text = original.slice(bom.length).replaceAll(ending, "\n");
  const json = unfolded(text);
  const kept = [
    json && "the JSON on one line",
    bom && "the byte order mark",
    ending !== "\n" && `the ${ending === "\r" ? "CR" : "CRLF"} line endings`,
  ].filter(Boolean);
  return {
    text: json?.text ?? text,
    isHex: false,
    isFolded: Boolean(json),
    note: kept.length > 0 ? `Saving keeps ${kept.join(" and ")}.` : "",
    encode: (edited) => fromText(bom + (json?.fold(edited) ?? edited).replaceAll("\n", ending)),
  };
}

/** Formats one-line JSON for editing, and folds it back to one line for saving. @param {string} stored */
function unfolded(stored) {
  const line = stored.trimEnd();
  if (line.includes("\n") || !isJsonDocument(line)) return undefined;
  const text = indented(line);
  /** @param {string} edited */
  function fold(edited) {
    if (edited === text) return stored;
    return isJsonDocument(edited) ? onOneLine(edited, line) + stored.slice(line.length) : edited;
  }
  return { text, fold };
}

/**
 * 16 bytes in each line.
 * @param {Bytes} bytes
 * @returns {Editable}
 */
export function asHex(bytes, note = "") {
  return { text: toHex(bytes).replace(/(.{47}) /g, "$1\n"), isHex: true, note, encode: fromHex };
}
