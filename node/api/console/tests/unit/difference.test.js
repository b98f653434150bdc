import assert from "node:assert/strict";
import { test } from "node:test";
import { difference, differingPart, withContext } from "../../src/lib/difference.js";
import { range } from "../../src/lib/numbers.js";

/** The length of the longest common subsequence. @param {string[]} a @param {string[]} b @returns {number} */
function common(a, b) {
  if (a.length === 0 || b.length === 0) return 0;
  return a[0] === b[0] ? 1 + common(a.slice(1), b.slice(1)) : Math.max(common(a.slice(1), b), common(a, b.slice(1)));
}

/** Checks that the lines give both texts. @param {string[]} old @param {string[]} now */
function checked(old, now) {
  const { lines, isCoarse } = difference(old, now);
  const without = (/** @type {string} */ other) =>
    lines
      .filter(({ kind }) => kind !== other)
      .map(({ kind, before, after }) => (kind === "added" ? now[after] : old[before]));
  assert.deepEqual([without("added"), without("removed")], [old, now]);
  return { lines, isCoarse, same: lines.filter(({ kind }) => kind === "same").length };
}

test("all pairs of short texts get the fewest changes", () => {
  const texts = range(1, 162).map((number) => [...number.toString(3).slice(1)]);
  for (const old of texts) for (const now of texts) assert.equal(checked(old, now).same, common(old, now));
});

test("removed lines come before the lines that replace them", () => {
  const texts = range(1, 162).map((number) => [...number.toString(3).slice(1)]);
  const kinds = (/** @type {string[]} */ old, /** @type {string[]} */ now) =>
    difference(old, now).lines.map(({ kind }) => kind);
  for (const old of texts) for (const now of texts) assert.doesNotMatch(kinds(old, now).join(), /added,removed/);
});

test("two changes in 200,000 lines show with their neighbours only", () => {
  const old = range(0, 200_000).map(String);
  const rows = withContext(checked(old, old.with(0, "a").with(-1, "b")).lines);
  assert.deepEqual([rows.length, rows[5]], [11, 199_992]);
});

test("too many changes give a coarse but true result", () => {
  const old = range(0, 100_000).map(String);
  const { isCoarse, same } = checked(["a", ...old], ["a", ...old.toReversed()]);
  assert.deepEqual([isCoarse, same], [true, 1]);
});

test("a diff that takes too long gives a coarse but true result", (context) => {
  const old = range(0, 10).map(String);
  assert.equal(checked(old, old.toReversed()).isCoarse, false);
  let now = 0;
  context.mock.method(Date, "now", () => (now += 600));
  assert.equal(checked(old, old.toReversed()).isCoarse, true);
});

test("the part in which two texts differ has whole words and characters", () => {
  assert.deepEqual(differingPart("port=80;", "port=8080;"), ["port=", "80", ";"]);
  assert.deepEqual(differingPart(" 😀 ", " 😁 "), [" ", "😀", " "]);
  assert.deepEqual(differingPart(",\r\n,", ",\n,"), [",", "\r\n", ","]);
});
