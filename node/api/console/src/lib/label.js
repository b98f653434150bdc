// Names a caller as the command line does. Only the identity is verified, so the self-reported parts are quoted.

/** @import { Label } from "../api/types.js" */
import { escapeCharacter } from "./key.js";

/** @typedef {{ text: string, isVerified: boolean }} LabelPart */

/** @param {string} text */
const quoted = (text) => `"${text.replace(/["\\]/g, "\\$&").replace(/[\p{C}\p{Pi}\p{Pf}]/gu, escapeCharacter)}"`;

/** Name, identity and host, as far as they are known. @param {Label} [label] @returns {LabelPart[]} */
export function labelParts({ name, identity, host } = {}) {
  const texts = [name && quoted(name), identity && `as ${identity}`, host && `on ${quoted(host)}`];
  return texts.flatMap((text, at) => (text ? { text, isVerified: at === 1 } : []));
}

/** @param {Label} [label] */
export const labelText = (label) =>
  labelParts(label)
    .map(({ text }) => text)
    .join(" ");
