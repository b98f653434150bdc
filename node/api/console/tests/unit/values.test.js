import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary, fromHex, toText } from "../../src/lib/bytes.js";
import { editable } from "../../src/lib/editable.js";
import { duration, size } from "../../src/lib/format.js";
import { indented } from "../../src/lib/json.js";

test("JSON gets the usual layout", () => {
  const value = { a: [1, {}, [], { 'b": [': "\\" }], c: null };
  assert.equal(indented(JSON.stringify(value)), JSON.stringify(value, null, 2));
});

test("formatting changes nothing but white space", () => {
  const json = String.raw`{"2":18446744073709551615,"1":1.10e400,"1":"\u00e4"}`;
  assert.equal(indented(json).replace(/\s/g, ""), json);
});

test("deep nesting and long strings stay small", () => {
  for (const json of ["[".repeat(50_000) + "]".repeat(50_000), `["${"\\n".repeat(500_000)}"]`]) {
    assert.ok(indented(json).length < 2 * json.length);
  }
});

test("a text area changes no byte", () => {
  for (const binary of ["a\nb", "a\r\nb\r\n", "a\rb", "a\r\nb\n", "\xef\xbb\xbfa", "\0", "\xff".repeat(40)]) {
    const { text, encode } = editable(fromBinary(binary));
    assert.deepEqual(encode(text.replace(/\r\n?/g, "\n")), fromBinary(binary));
  }
});

test("incomplete hex is refused", () => {
  for (const text of ["0", "0g", "0x00"]) assert.throws(() => fromHex(text));
});

test("an edit keeps the layout of stored JSON", () => {
  for (const json of ['{"a":[1,"x, y"]}', '{"a": [1, {}]}\r\n', '{\n\t"a": 1\n}']) {
    const { text, encode } = editable(fromBinary(json));
    assert.match(text, /^\{\n\s+"a": /);
    assert.equal(toText(encode(text.replace("1", "2"))), json.replace("1", "2"));
  }
  const { text, encode } = editable(fromBinary(" [ 1 ]"));
  assert.deepEqual([text, "[\n1,"].map(encode).map(toText), [" [ 1 ]", "[\n1,"]);
});

test("an edit keeps every blank of JSON on one line, and a new field gets those of its neighbour", () => {
  const json = ' { "a":1, "s" :"x,  y",\t"e": { },"l":[1 ,2]}';
  const { text, encode } = editable(fromBinary(json));
  /** @param {string | RegExp} old @param {string} now */
  const edited = (old, now) => toText(encode(text.replace(old, now)));
  for (const [old, now] of Object.entries({ 1: "7", 2: "null", '"s"': '"t"', "x,  y": "" })) {
    assert.equal(edited(old, now), json.replace(old, now));
  }
  assert.equal(edited('"a": 1,', ""), json.replace('"a":1, ', ""));
  assert.equal(edited("2", "2,\n3"), json.replace("2", "2 ,3"));
});

test("sizes and durations", () => {
  assert.deepEqual([0, 1023, 1536, 2 ** 20].map(size), ["0 B", "1,023 B", "1.5 KiB", "1 MiB"]);
  assert.deepEqual([-1, 61e3, 3600e3, 90_000e3].map(duration), ["0s", "1m 1s", "1h 0m", "1d 1h"]);
});
