import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary, fromHex } from "../../src/lib/bytes.js";
import { difference } from "../../src/lib/difference.js";
import { editable } from "../../src/lib/editable.js";
import { duration, size } from "../../src/lib/format.js";
import { formatJson } from "../../src/lib/json.js";

/** @param {string} json */
const formatted = (json) =>
  formatJson(json)
    .map(({ text }) => text)
    .join("");

test("JSON gets the usual layout", () => {
  const value = { a: [1, {}, [], { 'b": [': "\\" }], c: null };
  assert.equal(formatted(JSON.stringify(value)), JSON.stringify(value, null, 2));
});

test("formatting changes nothing but white space", () => {
  const json = String.raw`{"2":18446744073709551615,"1":1.10e400,"1":"\u00e4"}`;
  assert.equal(formatted(json).replace(/\s/g, ""), json);
});

test("deep nesting and long strings stay small", () => {
  for (const json of ["[".repeat(50_000) + "]".repeat(50_000), `["${"\\n".repeat(500_000)}"]`]) {
    assert.ok(formatted(json).length < 2 * json.length);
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

test("a difference leaves out the common lines at both ends", () => {
  assert.deepEqual(difference("a\nb\nc", "a\nx\ny\nc"), { line: 2, removed: ["b"], added: ["x", "y"] });
  assert.deepEqual(difference("a", "a\na"), { line: 2, removed: [], added: ["a"] });
});

test("sizes and durations", () => {
  assert.deepEqual([0, 1023, 1536, 2 ** 20].map(size), ["0 B", "1,023 B", "1.5 KiB", "1 MiB"]);
  assert.deepEqual([-1, 61e3, 3600e3, 90_000e3].map(duration), ["0s", "1m 1s", "1h 0m", "1d 1h"]);
});
