// Guesses which parts of a value are secret, to keep them off a shared screen. Every step takes linear time.

/** @import { Bytes } from "./bytes.js" */
/** @import { Key } from "./key.js" */
import { toBinary, toText } from "./bytes.js";

/**
 * Replaces a secret. The length is fixed, so that it does not reveal the secret's. The invisible U+2060 in front
 * distinguishes the mask from a value that really consists of dots.
 */
export const MASK = "\u2060••••••••";

// These three patterns match a name that `isSecretName` has split into lowercase words, with a space before and after
// each: "dbPassword" becomes " db password ". So a space in a pattern is a word boundary.
/** Matches db_password, authToken and DB_PASS, but not bypass or max_tokens. */
const SECRET_WORD = /(password|passwd|passphrase|secret|credential)s? |token | (pass|pwd|authorization) |^ tokens $/;
/** Matches api_key and privateKeys, but not sort_key. */
const SECRET_KEY = / (api|private|access|secret|signing|encryption|master|account|license|tls|ssh) ?keys? /;
/** Names like password_min_length are only about a secret. */
const HARMLESS =
  / (ttl|timeout|expiry|seconds|ms|days|length|count|limit|enabled|file|path|name|type|url|service|policy|fencing token) $/;

/** @type {[RegExp, string][]} Secrets that need no name: in a URL, DSN or header, a JWT, and tokens with a known prefix. */
const SHAPES = [
  // The password in a URL: postgres://ann:SECRET@host
  [/(:\/\/[^\s:/"]*:)[^\s/"]+(?=@)/g, `$1${MASK}`],
  // The password in a DSN of Go's MySQL driver: ann:SECRET@tcp(host)/db, ann:SECRET@/db
  [/(?<![^\s"'=>])([\w.-]+:)(?!\/\/)[^\s"]{1,128}(?=@(?:(?:tcp\d?|unix)?\(|\/))/g, `$1${MASK}`],
  // The password in an Oracle JDBC URL: jdbc:oracle:thin:ann/SECRET@host
  [/(jdbc:oracle:\w{1,8}:\w{1,128}\/)[^\s"]{1,128}(?=@)/g, `$1${MASK}`],
  // An HTTP header with a token of 8 or more characters: Bearer abcd1234
  [/\b(Bearer )[\w.~+/=-]{8,}/g, `$1${MASK}`],
  // A JWT, whose header begins with {" in Base64: eyJhbGciOiJIUzI1NiJ9.payload.signature
  [/(?<![\w-])eyJ[\w-]{8,}\.[\w-]+\.[\w-]*/g, MASK],
  // Tokens of GitHub, GitLab, Slack, Stripe, OpenAI, Vault, AWS and Google, like ghp_0123456789abcdef
  [/\b(?:gh[opsu]_|github_pat_|glpat-|xox[abp]-|[sr]k_live_|sk-|hvs\.|AKIA|AIza)[\w-]{16,}/g, MASK],
];
/** The body of a PEM block, from `-----BEGIN RSA PRIVATE KEY-----` to `-----END` or the end of the text. */
const PRIVATE_KEY = /(?<=-----BEGIN [A-Z ]{0,20}PRIVATE KEY(?: BLOCK)?-----).*?(?=-----END|$)/gs;
/** A name (group 1) and its separator, up to the value, as in `port = 1`, `"port": 1` or `<port>1`. */
const ASSIGNMENT = /(?<![\w./-])([\w.-]+)\\?["']?[ \t]*[:=>][ \t]*/g;
/**
 * One token of JSON, which may be broken or cut off: a string (group 1) with the colon that makes it a name (group 2),
 * a bracket, or a bare literal like `42`.
 */
const JSON_TOKEN = /("[^"\\\n]*(?:\\.[^"\\\n]*)*"?)(\s*:)?|[{}[\]]|[^\s{}[\],"]+/g;
/** One half of a pair, like `name: DB_PASSWORD` and `value: …`, in JSON, YAML, TOML or XML. */
const PAIR_FIELD =
  /(?<![\w./-])(?:parameter|option)?_?(name|key|value)["']?[ \t]*[:=>][ \t]*("[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*'?|[^\s<,}]*)/gi;
/** Text that separates two pairs: a brace, the `/>` of XML, or a line that begins a YAML item or a TOML table. */
const BETWEEN_PAIRS = /[{}]|\/>|^ *(-|\[)/m;
/** The heading of an INI or TOML section, like `[database]` or `[[users]]`. */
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

/**
 * Finds secrets whose name is in a sibling field, as in `{"name": "DB_PASSWORD", "value": "x"}`, in either order.
 * Returns the offsets at which those `value` fields begin.
 * @param {string} text
 */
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
  /** @type {boolean[]} A stack that says for each open bracket whether it is below a secret name. */
  const inSecret = [];
  // Whether the value that comes next is secret.
  let isSecret = false;
  const paired = pairedSecrets(json);
  // The callback is a state machine, which gets the tokens in order. A name sets `isSecret` for its value, an opening
  // bracket saves that flag, and a closing one restores it. Only values are replaced.
  return json.replace(JSON_TOKEN, (token, string, colon, at) => {
    // `at` is the offset of the opening quote, and `paired` has that of the name after it.
    if (colon) isSecret = inSecret.at(-1) || isSecretName(string) || paired.has(at + 1);
    else if (token === "{" || token === "[") inSecret.push(isSecret);
    else if (token === "}" || token === "]") isSecret = inSecret.pop() ?? false;
    else if (isSecret && !/^(true|false|null|"")$/.test(token)) return `"${MASK}"`;
    else if (string) {
      // A string under a harmless name may still contain a secret, like a URL with a password.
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
  // The callback is a state machine over lines. After a line with a secret name, `secretIndent` is its indentation:
  // lines that are indented further continue the secret, as in YAML.
  let secretIndent = Infinity;
  let inSecretSection = false;
  /** @type {RegExp | undefined} Matches the last line of a secret that has begun above. */
  let lastLine;
  return shaped.replace(/.+/g, (line, at) => {
    const indent = line.search(/[^\s-]/);
    if (indent < 0) return line;
    if (lastLine || indent > secretIndent) {
      if (lastLine?.test(line)) lastLine = undefined;
      // Leave a line that only closes the value: """, ''', ] or </tag>.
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
    // Nothing to hide on this line: no value, a boolean, null, a masked string, or only an opening like |, """, [ or {.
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
