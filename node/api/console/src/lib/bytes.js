// Lossless conversions between bytes and strings.

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */

const encoder = new TextEncoder();
// Despite its name, ignoreBOM keeps the byte order mark.
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** @param {string} text @returns {Bytes} */
export const fromText = (text) => encoder.encode(text);

/** Decodes UTF-8, or returns undefined if the bytes are invalid. @param {Bytes} bytes */
export function toText(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Decodes UTF-8, and replaces invalid bytes. @param {Bytes} bytes */
export const toLossyText = (bytes) => new TextDecoder().decode(bytes);

/** @param {string} binary One character for each byte. */
export const fromBinary = (binary) => new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));

/** @param {Bytes} bytes */
export const toBinary = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

/** @param {Bytes} bytes */
export const toHex = (bytes, separator = " ") => Array.from(bytes, (byte) => HEX[byte]).join(separator);

/** @param {string} text Pairs of hex digits, with any white space. */
export function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error("Write each byte as two hex digits, like 0a.");
  return new Uint8Array(digits.length / 2).map((_, at) => Number.parseInt(digits.slice(2 * at, 2 * at + 2), 16));
}

/** @param {Bytes} a @param {Bytes} b */
export const isSame = (a, b) => a.length === b.length && a.every((byte, at) => byte === b[at]);
