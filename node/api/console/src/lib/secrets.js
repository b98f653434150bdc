// Guesses which parts of a value are secret, to keep them off a shared screen. Every step takes linear time.

/** @import { Bytes } from "./bytes.js" */
/** @import { Key } from "./key.js" */
import { toBinary, toText } from "./bytes.js";

/** The mask has a fixed length. Its word joiner distinguishes it from stored dots. */
export const MASK = "\u2060••••••••";

const SECRET_WORD = /(password|passwd|passphrase|secret|credential)s? |token | (pass|pwd|authorization) |^ tokens $/;
const SECRET_KEY = / (api|private|access|secret|signing|encryption|master|account|license|tls|ssh) ?keys? /;
/** Names like password_min_length are only about a secret. */
const HARMLESS =
  / (ttl|timeout|expiry|seconds|ms|days|length|count|limit|enabled|file|path|name|type|url|service|policy|fencing token) $/;

/** @type {[RegExp, string][]} Secrets that need no name: in a URL, DSN or header, a JWT, and tokens with a known prefix. */
const SHAPES = [
  [/(:\/\/[^\s:/"]*:)[^\s/"]+(?=@)/g, `$1${MASK}`],
  [/(?<![^\s"'=>])([\w.-]+:)(?!\/\/)[^\s"]{1,128}(?=@(?:(?:tcp\d?|unix)?\(|\/))/g, `$1${MASK}`],
  [/(jdbc:oracle:\w{1,8}:\w{1,128}\/)[^\s"]{1,128}(?=@)/g, `$1${MASK}`],
  [/\b(Bearer )[\w.~+/=-]{8,}/g, `$1${MASK}`],
  [/(?<![\w-])eyJ[\w-]{8,}\.[\w-]+\.[\w-]*/g, MASK],
  [/\b(?:gh[opsu]_|github_pat_|glpat-|xox[abp]-|[sr]k_live_|sk-|hvs\.|AKIA|AIza)[\w-]{16,}/g, MASK],
];
const PRIVATE_KEY = /(?<=-----BEGIN [A-Z ]{0,20}PRIVATE KEY(?: BLOCK)?-----).*?(?=-----END|$)/gs;
const ASSIGNMENT = /(?<![\w./-])([\w.-]+)\\?["']?[ \t]*[:=>][ \t]*/g;
/** Also for JSON that is broken or cut off. */
const JSON_TOKEN = /("[^"\\\n]*(?:\\.[^"\\\n]*)*"?)(\s*:)?|[{}[\]]|[^\s{}[\],"]+/g;
/** One half of a pair, like `name: DB_PASSWORD` and `value: …`, in JSON, YAML, TOML or XML. */
const PAIR_FIELD =
  /(?<![\w./-])(?:parameter|option)?_?(name|key|value)["']?[ \t]*[:=>][ \t]*("[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*'?|[^\s<,}]*)/gi;
const BETWEEN_PAIRS = /[{}]|\/>|^ *(-|\[)/m;
const SECTION = /^\s*\[\[?([\w. -]+)\]\]?\s*$/;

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

/** The positions of the fields `value` whose field `name` is a secret one. Either may come first. @param {string} text */
function pairedSecrets(text) {
  /** @type {Set<number>} */
  const positions = new Set();
  /** @type {{ name?: RegExpExecArray, value?: RegExpExecArray }} */
  let pair = {};
  let end = 0;
  for (const field of text.matchAll(PAIR_FIELD)) {
    const half = field[1]?.toLowerCase() === "value" ? "value" : "name";
    if (pair[half] || BETWEEN_PAIRS.test(text.slice(end, field.index))) pair = {};
    pair[half] = field;
    end = field.index + field[0].length;
    if (pair.value && isSecretName(pair.name?.[2] ?? "")) positions.add(pair.value.index);
  }
  return positions;
}

/** Masks JSON, in which everything below a secret name is secret. @param {string} json */
function maskJson(json) {
  /** @type {boolean[]} For each open bracket. */
  const inSecret = [];
  let isSecret = false;
  const paired = pairedSecrets(json);
  return json.replace(JSON_TOKEN, (token, string, colon, at) => {
    if (colon) isSecret = inSecret.at(-1) || isSecretName(string) || paired.has(at + 1);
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

/** Masks the rest of a line after a secret name, and the lines that continue it. @param {string} text */
function maskText(text) {
  // Fast path, which most strings in JSON take.
  if (!/[:=>]|\S{8}/.test(text)) return text;
  const withoutKeys = text.replace(PRIVATE_KEY, (key) => key.replace(/\S.*/g, MASK));
  const shaped = SHAPES.reduce((masked, [shape, replacement]) => masked.replace(shape, replacement), withoutKeys);
  const paired = pairedSecrets(shaped);
  let secretIndent = Infinity;
  let inSecretSection = false;
  /** @type {RegExp | undefined} Matches the last line of a secret that has begun above. */
  let lastLine;
  return shaped.replace(/.+/g, (line, at) => {
    const indent = line.search(/[^\s-]/);
    if (indent < 0) return line;
    if (lastLine || indent > secretIndent) {
      if (lastLine?.test(line)) lastLine = undefined;
      return /^\s*("{3}|'{3}|\],?|<\/[\w.-]+>)$/.test(line) ? line : line.slice(0, indent) + MASK;
    }
    const section = SECTION.exec(line)?.[1];
    if (section) inSecretSection = isSecretKey(section);
    const found = [...line.matchAll(ASSIGNMENT)].find(
      ({ 1: name = "", index }) => inSecretSection || isSecretName(name) || paired.has(at + index),
    );
    secretIndent = found ? indent : Infinity;
    if (!found) return line;
    const start = found.index + found[0].length;
    const rest = line.slice(start);
    lastLine = lastLineOf(found[0], rest);
    const isHarmless = /^([|>][-+]?|true|false|null|""|"{3}|'{3}|"\u2060•+"|[[{])?,?$/.test(rest);
    return isHarmless ? line : line.slice(0, start) + MASK;
  });
}

/**
 * The pattern for the last line of a value that spans lines, as in TOML, .env, .properties and XML.
 * @param {string} assignment
 * @param {string} rest The rest of the first line.
 */
function lastLineOf(assignment, rest) {
  const quote = /^("{3}|'{3}|["'])/.exec(rest)?.[0];
  if (quote) return rest.includes(quote, quote.length) ? undefined : new RegExp(`(?<!\\\\)${quote}`);
  if (rest.startsWith("[") && !rest.includes("]")) return /\],?\s*(#|$)/;
  if (rest.endsWith("\\")) return /[^\\]$/;
  return !rest && assignment.trimEnd().endsWith(">") ? /<\// : undefined;
}
