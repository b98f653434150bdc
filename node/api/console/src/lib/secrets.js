// Guesses which parts of a value are secret, to keep them off a shared screen. Every step takes linear time.

/** @import { Bytes } from "./bytes.js" */
/** @import { Key } from "./key.js" */
import { toBinary, toText } from "./bytes.js";

/** Shows nothing of the length. The word joiner distinguishes it from stored dots. */
export const MASK = "\u2060••••••••";

const SECRET_WORD = /(password|passwd|passphrase|secret|credential)s? |token | (pass|pwd|authorization) |^ tokens $/;
const SECRET_KEY = / (api|private|access|secret|signing|encryption|master|account|license|tls|ssh) ?keys? /;
/** Names like password_min_length are only about a secret. */
const HARMLESS =
  / (ttl|timeout|expiry|seconds|ms|days|length|count|limit|enabled|file|path|name|type|url|service|policy|fencing token) $/;

/** @type {[RegExp, string][]} Secrets that need no name: in a URL or header, a JWT, and tokens with a known prefix. */
const SHAPES = [
  [/(:\/\/[^\s:/"]*:)[^\s/"]+(?=@)/g, `$1${MASK}`],
  [/\b(Bearer )[\w.~+/=-]{8,}/g, `$1${MASK}`],
  [/(?<![\w-])eyJ[\w-]{8,}\.[\w-]+\.[\w-]*/g, MASK],
  [/\b(?:gh[opsu]_|github_pat_|glpat-|xox[abp]-|[sr]k_live_|sk-|hvs\.|AKIA|AIza)[\w-]{16,}/g, MASK],
];
const PRIVATE_KEY = /(?<=-----BEGIN [A-Z ]{0,20}PRIVATE KEY(?: BLOCK)?-----).*?(?=-----END|$)/gs;
const ASSIGNMENT = /(?<![\w./-])([\w.-]+)\\?["']?[ \t]*[:=>][ \t]*/g;
/** Also for JSON that is broken or cut off. */
const JSON_TOKEN = /("[^"\\\n]*(?:\\.[^"\\\n]*)*"?)(\s*:)?|[{}[\]]|[^\s{}[\],"]+/g;

/** @param {string} name */
function isSecretName(name) {
  const words = ` ${name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase()} `.replace(/[^a-z]+/g, " ");
  return (SECRET_WORD.test(words) || SECRET_KEY.test(words)) && !HARMLESS.test(words);
}

/** Whether the whole value is secret, like that of db.password, tls.key or secrets.db.url. @param {Key} key */
export function isSecretKey(key) {
  const names = key.split(/[./]/);
  return names.some(isSecretName) || (names.at(-1) === "key" && isSecretName(names.slice(-2).join(" ")));
}

/** @param {Key} key @param {Bytes} bytes */
export function hasSecret(key, bytes) {
  if (isSecretKey(key)) return true;
  const text = toText(bytes) ?? toBinary(bytes);
  return mask(text) !== text;
}

/** Replaces the secrets in a text. Lines keep their numbers, and JSON stays valid. @param {string} text */
export function mask(text) {
  if (!/^\s*[[{]/.test(text)) return maskText(text);
  return parse(text) ? maskJson(text) : maskText(maskJson(text));
}

/** @param {string} json @returns {unknown} */
function parse(json) {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** Everything below a secret name is secret. @param {string} json */
function maskJson(json) {
  /** @type {boolean[]} For each open bracket. */
  const inSecret = [];
  let isSecret = false;
  return json.replace(JSON_TOKEN, (token, string, colon) => {
    if (colon) isSecret = inSecret.at(-1) || isSecretName(string);
    else if (token === "{" || token === "[") inSecret.push(isSecret);
    else if (token === "}" || token === "]") isSecret = inSecret.pop() ?? false;
    else if (isSecret && !/^(true|false|null|"")$/.test(token)) return `"${MASK}"`;
    else if (string) {
      const text = String((string.includes("\\") && parse(string)) || string.slice(1, -1));
      const masked = maskText(text);
      if (masked !== text) return JSON.stringify(masked);
    }
    return token;
  });
}

/** Masks the rest of a line after a secret name, and the lines that continue it, as in YAML. @param {string} text */
function maskText(text) {
  let secretIndent = Infinity;
  const withoutKeys = text.replace(PRIVATE_KEY, (key) => key.replace(/\S.*/g, MASK));
  const shaped = SHAPES.reduce((masked, [shape, replacement]) => masked.replace(shape, replacement), withoutKeys);
  return shaped.replace(/.+/g, (line) => {
    const indent = line.search(/[^\s-]/);
    if (indent < 0) return line;
    if (indent > secretIndent) return line.slice(0, indent) + MASK;
    const found = [...line.matchAll(ASSIGNMENT)].find(([, name = ""]) => isSecretName(name));
    secretIndent = found ? indent : Infinity;
    const start = found ? found.index + found[0].length : line.length;
    const rest = line.slice(start);
    return /^([|>][-+]?|true|false|null|""|"\u2060•+"|[[{])?,?$/.test(rest) ? line : line.slice(0, start) + MASK;
  });
}
