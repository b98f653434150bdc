import assert from "node:assert/strict";
import { test } from "node:test";
import { syntaxCheck } from "../../src/lib/syntax.js";
import { yamlFault } from "../../src/lib/yaml.js";

test("valid YAML has no fault", () => {
  for (const text of [
    "",
    "# only a comment",
    "a:\n- b: 1\n  c: http://x:1/#y # z\n-\n  - - d\ne:",
    'a: one\n  two\n\n  three\nb: it\'s "so"',
    "a: |+\n  b: c: [\n\n  \td\ne: >2-\n    f\n  g\nh: 1",
    "a: \"x\\\"\\u00e4\n  y\"\n'b''': 'c:\\d'",
    'a: [1, {b: c, "d":e, f}, [], # g\n  h i,\n]',
    "a: [\n  1,\n]",
    "a: &x !tag\n  b: 1\nc:\n  <<: *x\n  <<: *x\nd: &y\n- *x",
    "%YAML 1.2\n---\na: 1\n...\n--- |\n text\n---\na: 2",
    "? - a\n: b: c\n? d",
    "url: x{a:b}:[c]\n-1: -2",
  ]) {
    assert.equal(yamlFault(text), undefined, text);
  }
});

test("a mistake is reported with its line", () => {
  for (const [text, fault] of Object.entries({
    "a:\n\tb: 1": "line 2: indent with blanks",
    "a:\n    b: 1\n  c: 2": "line 3: the indentation",
    "a:\n  b: 1\n   c: 2": "line 3: a name cannot follow",
    "a: 1\nb:2": 'line 2: expected "name: value"',
    "a: 1\n- b": 'line 2: expected "name: value"',
    "- a\nb: 1": "line 2: the indentation",
    "a: b: c": "line 1: put a value with",
    "a: 1\nb: 2\n'a': 3": "line 3: this name is already",
    'a: 1\nb: "x\nc: 1': "line 2: this quote",
    "a: 'it's'": "line 1: text follows",
    'a: "C:\\dir"': "line 1: write a backslash",
    "a: [1, 2\nb: 1": "line 1: this bracket",
    "a: [1,, 2]": "line 1: a value is missing",
    "a: *.example": "line 1: no anchor",
    "a: @b": "line 1: put a value that begins with @",
    "a: > b": "line 1: the text after",
    "a: |\n    b\n  c": "line 3: the indentation",
    "a: 1\n---\nb: 1\nc": "line 4: expected",
  })) {
    assert.equal(yamlFault(text)?.slice(0, fault.length), fault, text);
  }
});

// With quadratic time, each of these would take hours.
test("repetitive texts of 1 MiB are checked to an end", () => {
  for (const unit of ["a ", " ", "\n ", "- ", "[", "[a],", "&a ", "''", "a\n"]) {
    assert.doesNotThrow(() => yamlFault(`a\n${unit.repeat(2 ** 20 / unit.length)}`));
    assert.doesNotThrow(() => yamlFault(unit.repeat(2 ** 20 / unit.length)));
  }
});

test("only what is meant as JSON or YAML gets a warning", () => {
  const broken = "a: 1\n b: 2";
  for (const [key = "", original = "", text = "", format] of [
    ["app", "a: 1\nb: 2", broken, "YAML"],
    ["app", "", broken, "YAML"],
    ["app.yml", "x", "a: b: c", "YAML"],
    ["app", "[1]", "[1", "JSON"],
    ["app", "", '{"a":', "JSON"],
    ["app", "note: a", "note: a: b"],
    ["app", "a: 1\n{{ if .b }}", broken],
    ["app", "a=1\nb=2", "a=1\n b: c: d"],
    ["app", '{"a": $A}', '{"a": $B}'],
  ]) {
    assert.equal(syntaxCheck(key, original)(text)?.format, format, text);
  }
});
