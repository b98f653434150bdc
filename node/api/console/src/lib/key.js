// Keys are bytes, and need not be UTF-8.

import { fromBinary, fromText, toBinary, toHex, toLossyText, toText } from "./bytes.js";

/**
 * A string with one character for each byte, so siblings compare as they do in the store. Display it with `showKey`.
 * @typedef {string} Key
 */

/** A UTF-8 sequence of 2, 3 or 4 bytes, like C3 A9 for "é", or else one byte that is not visible ASCII. */
const SEQUENCE_OR_BYTE = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^!-~]/g;
const INVISIBLE = /[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/u;
/** An escaped backslash, a byte like `\xff` (group 1), or a code point like `\u{200b}` (group 2). */
const ESCAPE = /\\(?:\\|x([0-9a-fA-F]{2})|u\{((?:10|[0-9a-fA-F])?[0-9a-fA-F]{1,4})\})/g;

/** @param {string} digits */
const byteOf = (digits) => String.fromCharCode(Number.parseInt(digits, 16));

/** @param {string} text @returns {Key} */
export const keyOfText = (text) => toBinary(fromText(text));

/** The inverse of `keyOfText`. @param {Key} key */
export const textOfKey = (key) => toLossyText(fromBinary(key));

/** For URLs. @param {Key} key */
export const encodeKey = (key) => key.replace(/[^\w.~-]/g, (byte) => `%${toHex(fromBinary(byte)).toUpperCase()}`);

/** @param {string} encoded @returns {Key} */
export const decodeKey = (encoded) => keyOfText(encoded).replace(/%([0-9a-f]{2})/gi, (_, digits) => byteOf(digits));

/** @param {string} character */
export const escapeCharacter = (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`;

/** Escapes invalid bytes, and characters that could hide or reorder a part of the key. @param {Key} key */
export function showKey(key) {
  return key.replaceAll("\\", "\\\\").replace(SEQUENCE_OR_BYTE, (sequence) => {
    const bytes = fromBinary(sequence);
    const character = toText(bytes);
    if (character === undefined) return `\\x${toHex(bytes, "\\x")}`;
    return INVISIBLE.test(character) ? escapeCharacter(character) : character;
  });
}

/**
 * The inverse of `showKey`, for what users type.
 * @param {string} text
 * @returns {Key}
 */
export function parseKey(text) {
  return keyOfText(text).replace(ESCAPE, (_, byte, codePoint) => {
    if (codePoint) return keyOfText(String.fromCodePoint(Number.parseInt(codePoint, 16)));
    return byte ? byteOf(byte) : "\\";
  });
}

/** Why the store would refuse a key. @param {Key} key */
export function keyFault(key) {
  if (key.split(".").includes("")) return "A key cannot begin or end with a dot, or have two dots in a row.";
  return /[^!-~\x80-\xff]/.test(key) ? "A key cannot contain spaces or control characters." : undefined;
}

/** @param {Key} key */
export function checkKey(key) {
  if (keyFault(key)) throw new Error(keyFault(key));
}

/** @param {Key} key */
export const parentOf = (key) => key.slice(0, Math.max(0, key.lastIndexOf(".")));

/**
 * The part of a key below a directory.
 * @param {Key} directory
 * @param {Key} key
 */
export const relativeTo = (directory, key) => (directory ? key.slice(directory.length + 1) : key);

/**
 * Whether a key is the prefix itself or below it.
 * @param {Key} prefix
 * @param {Key} key
 */
export const covers = (prefix, key) => prefix === "" || key === prefix || key.startsWith(`${prefix}.`);

/** "a.b.c" gives "a", "a.b" and "a.b.c". @param {Key} key */
export const pathTo = (key) => Array.from(key.matchAll(/[^.]+/g), (name) => key.slice(0, name.index + name[0].length));

/**
 * Finds a substring as the store does, which ignores the case of ASCII letters only.
 * @param {string} key
 * @param {string} part
 */
export function indexOfPart(key, part) {
  const fold = (/** @type {string} */ text) => text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  return fold(key).indexOf(fold(part));
}

/**
 * A node searches only the path below a directory, but the user's text may begin within the directory's name. Returns
 * the suffix of the text that such a path must contain if the whole key contains the text.
 * @param {Key} directory
 * @param {Key} text
 */
export function partBelow(directory, text) {
  const prefix = directory && `${directory}.`;
  if (indexOfPart(prefix, text) >= 0) return "";
  for (let end = text.length; end > 0; end--) {
    if (text[end - 1] === "." && indexOfPart(prefix.slice(-end), text.slice(0, end)) === 0) return text.slice(end);
  }
  return text;
}

/** What a key with slashes, like "/a/b", probably means: "a.b". Empty for other keys, and for URLs. @param {Key} key */
export const withDots = (key) =>
  key.includes("/") && !key.includes("://") ? key.split(/[./]/).filter(Boolean).join(".") : "";
