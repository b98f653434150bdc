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

test("sizes and durations", () => {
  assert.deepEqual([0, 1023, 1536, 2 ** 20].map(size), ["0 B", "1,023 B", "1.5 KiB", "1 MiB"]);
  assert.deepEqual([-1, 61e3, 3600e3, 90_000e3].map(duration), ["0s", "1m 1s", "1h 0m", "1d 1h"]);
});
