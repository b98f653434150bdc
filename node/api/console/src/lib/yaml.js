// A YAML syntax checker, which finds the first error. It runs at each keystroke, for which the package `yaml` is too
// slow. `js-yaml` refuses a closing bracket below its name, which the parsers of most programs accept.

const GAP = /(?:\s+|(?<!\S)#.*)*/y;
const MARKER = /(?<![^\n])(?:---|\.\.\.)(?!\S)/y;
const DIRECTIVE = /(?<![^\n])%[A-Z]+ .*/y;
const DASH = /-(?!\S)/y;
/** Marks a name whose colon is on a later line. */
const EXPLICIT = /\?(?!\S)/y;
const COLON = /[ \t]*:(?!\S)/y;
const PROPERTY = /&[^\s,[\]{}]+|!<\S*>|![^\s,[\]{}]*/y;
const ALIAS = /\*[^\s,[\]{}]+/y;
/** A quoted scalar, like `"a\"b"` or `'it''s'`. */
const QUOTED = /"[^"\\]*(?:\\.[^"\\]*)*"|'[^']*(?:''[^']*)*'(?!')/sy;
/** An escape in double quotes, like `\n`, `\x41`, `\u00e9` or `\U0001f600`. */
const ESCAPE = /\\(?:[0abtnvfreNLP_ \t\n"/\\]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8})/g;
const PLAIN_START = /[^\s\-?:,[\]{}#&*!|>'"%@\x60]|[-?:]\S/y;
const PLAIN = /(?:[^\s:#]+|:(?=\S)|#|[ \t]+(?=[^\s#:]|:\S))+/y;
const PLAIN_IN_BRACKETS = /(?:[^\s:#,[\]{}]+|:(?=[^\s,[\]{}])|#|\s+(?=[^\s#]))+/y;
const BLOCK_HEADER = /[|>](?:[-+]?([1-9])?[-+]?)(?:[ \t]+#.*|[ \t]*)(?![^\n])/y;
/** Matches up to the text of the next line that is not blank. */
const NEXT_LINE = /[ \t\n]*\n( *)(?! )(?=[ \t]*\S)/y;

/** Why a text is not YAML. @param {string} text With LF line endings. */
export function yamlFault(text) {
  try {
    new Scanner(text).documents();
  } catch (error) {
    // Other errors are stack overflows from deep nesting, which is valid YAML.
    if (error instanceof SyntaxError) return error.message;
  }
  return undefined;
}

class Scanner {
  #at = 0;
  /** @type {Set<string>} */
  #anchors = new Set();
  #text;

  /** @param {string} text */
  constructor(text) {
    this.#text = text;
  }

  documents() {
    this.#skip();
    while (this.#at < this.#text.length) {
      while (this.#take(DIRECTIVE)) this.#skip();
      this.#anchors.clear();
      this.#node(-1, Boolean(this.#take(MARKER)));
      this.#isNextAt(-1);
    }
  }

  /** @param {number} parent The column of the list or map around it. @param {boolean} followsName */
  #node(parent, followsName, isInMap = followsName) {
    const column = this.#column();
    const isFirst = this.#isFirstInLine();
    const isList = this.#sees(DASH);
    // The dashes of a list may be right below its name.
    if (column < 0 || (isFirst && column + (isList && isInMap ? 1 : 0) <= parent)) return;
    const isMap = !isList && (this.#sees(EXPLICIT) || this.#seesName());
    if (followsName && !isFirst && (isList || isMap)) {
      this.#fail(`put a value with ${isList ? '"- "' : '": "'} in quotes, or begin a new line`);
    }
    if (isList) this.#list(column);
    else if (isMap) this.#map(column);
    else if (this.#property()) this.#node(parent, true, isInMap);
    else if (this.#sees(/[|>]/y)) this.#block(parent);
    else if (!this.#delimited()) this.#plain(parent);
  }

  /** @param {number} column */
  #list(column) {
    do {
      this.#take(DASH);
      this.#node(column, false);
    } while (this.#isNextAt(column) && this.#sees(DASH));
  }

  /** @param {number} column */
  #map(column) {
    const names = new Set();
    let isExplicit = false;
    do {
      /** @type {boolean} */
      const isValue = isExplicit && Boolean(this.#take(COLON));
      isExplicit = !isValue && Boolean(this.#take(EXPLICIT));
      const hasName = !isValue && !isExplicit;
      if (hasName) {
        const name = this.#name() ?? this.#fail('expected "name: value", with a blank after the colon');
        if (names.has(name) && name !== "<<") this.#fail("this name is already in use above");
        names.add(name);
      }
      this.#node(column, hasName, true);
    } while (this.#isNextAt(column));
  }

  /** Takes a name with its colon, if both are on this line. */
  #name() {
    for (let left = 2; left > 0 && this.#property(); left--) this.#take(/[ \t]*/y);
    const start = this.#at;
    if (!this.#delimited() && this.#sees(PLAIN_START)) this.#take(PLAIN);
    const name = this.#text.slice(start, this.#at);
    return name && !name.includes("\n") && this.#take(COLON) ? name.replace(/^(["'])([a-z_].*)\1$/i, "$2") : undefined;
  }

  #seesName() {
    const start = this.#at;
    const name = this.#name();
    this.#at = start;
    return name !== undefined;
  }

  /** Takes an anchor or a tag. */
  #property() {
    const property = this.#take(PROPERTY)?.[0];
    if (property?.startsWith("&")) this.#anchors.add(property.slice(1));
    return property;
  }

  /** Takes a value whose end does not depend on indentation. */
  #delimited() {
    const start = this.#at;
    const alias = this.#take(ALIAS)?.[0];
    if (alias && !this.#anchors.has(alias.slice(1)))
      this.#fail("no anchor has this name; put a value with * in quotes");
    if (alias) return true;
    if (this.#sees(/["']/y)) {
      const [quoted] = this.#take(QUOTED) ?? this.#fail("this quote is not closed");
      const hasBadEscape = quoted.startsWith('"') && quoted.replace(ESCAPE, "").includes("\\");
      if (hasBadEscape) this.#fail("write a backslash in double quotes twice", start);
    } else if (this.#sees(/[[{]/y)) this.#brackets();
    return this.#at > start;
  }

  #brackets() {
    const start = this.#at;
    const end = this.#take(/./y)?.[0] === "[" ? /]/y : /}/y;
    do {
      this.#skip();
      if (this.#sees(/,/y)) this.#fail("a value is missing before the comma");
      this.#item();
      if (this.#take(/:/y)) this.#item();
    } while (this.#take(/,/y));
    if (!this.#take(end)) this.#fail("this bracket is not closed, or a comma is missing in it", start);
  }

  /** Takes a name or a value in brackets, which may be empty. */
  #item() {
    do this.#skip();
    while (this.#property() || this.#take(/\?(?!\S)/y));
    if (!this.#delimited() && this.#sees(PLAIN_START)) this.#take(PLAIN_IN_BRACKETS);
    this.#skip();
  }

  /** Takes the text after | or >. @param {number} parent */
  #block(parent) {
    const [, digit] = this.#take(BLOCK_HEADER) ?? this.#fail("the text after | or > must begin on the next line");
    const indent = digit ? parent + Number(digit) : Math.max(parent + 1, this.#sees(NEXT_LINE)?.[1]?.length ?? 0);
    while (this.#continues(indent)) this.#take(/[^\n]*/y);
  }

  /** Takes a value without quotes, which may have several lines. @param {number} parent */
  #plain(parent) {
    if (!this.#sees(PLAIN_START)) this.#fail(`put a value that begins with ${this.#text[this.#at]} in quotes`);
    do {
      this.#take(PLAIN);
      if (this.#sees(COLON)) this.#fail("a name cannot follow a value; check the indentation, and the colon above");
    } while (this.#continues(parent + 1) && !this.#sees(/[ \t]*#/y));
  }

  /** Moves to the next line if it has at least this indentation. @param {number} indent */
  #continues(indent) {
    const start = this.#at;
    const isInside = (this.#take(NEXT_LINE)?.[1]?.length ?? -1) >= indent && !this.#sees(MARKER);
    if (!isInside) this.#at = start;
    return isInside;
  }

  /** Whether the list or map in this column has a further entry. @param {number} column */
  #isNextAt(column) {
    const next = this.#column();
    if (next >= 0 && !this.#isFirstInLine()) this.#fail("text follows the end of a value; check the quotes");
    if (next > column) this.#fail("the indentation fits no line above");
    return next === column;
  }

  /** Moves to the next token, and returns its column; -1 at the end of a document. */
  #column() {
    this.#skip();
    if (this.#at === this.#text.length || this.#sees(MARKER)) return -1;
    const before = this.#lineSoFar();
    if (/^ *\t\s*$/.test(before)) this.#fail("indent with blanks, not with tabs");
    return before.length;
  }

  #lineSoFar = () => this.#text.slice(this.#at && this.#text.lastIndexOf("\n", this.#at - 1) + 1, this.#at);

  #isFirstInLine = () => !this.#lineSoFar().trim();

  #skip = () => this.#take(GAP);

  /** @param {RegExp} token */
  #sees(token) {
    token.lastIndex = this.#at;
    return token.exec(this.#text);
  }

  /** @param {RegExp} token */
  #take(token) {
    const match = this.#sees(token);
    this.#at += match?.[0].length ?? 0;
    return match;
  }

  /** @param {string} fault @returns {never} */
  #fail(fault, at = this.#at) {
    throw new SyntaxError(`line ${this.#text.slice(0, at).split("\n").length}: ${fault}.`);
  }
}
