import assert from "node:assert/strict";
import { test } from "node:test";
import { Branch } from "../../src/keys/branch.js";
import { range } from "../../src/lib/numbers.js";

/** @param {string} key */
const item = (key) => /** @type {const} */ ({ key, kind: "dir" });

/** @param {string[]} keys */
const windowOf = (keys, start = 0, count = keys.length) => ({ start, count, items: keys.map(item) });

/** @param {Branch} root */
const keysOf = (root) =>
  range(0, root.size)
    .map((index) => root.rowAt(index).item?.key ?? "?")
    .join(" ");

function tree() {
  const root = new Branch("");
  root.update(windowOf(["b", "c", "d"]));
  root.open(item("d"), 2).update(windowOf(["d.1"]));
  const b = root.open(item("b"), 0);
  b.update(windowOf(["b.1", "b.2"]));
  b.open(item("b.2"), 1).update(windowOf(["b.2.y"], 1, 3));
  return root;
}

test("rows are depth first, with room for those that are not loaded", () => {
  const root = tree();
  assert.equal(keysOf(root), "b b.1 b.2 ? b.2.y ? c d d.1");
  for (const index of range(0, root.size)) {
    const { branch, position } = root.rowAt(index);
    assert.equal(branch.indexOf(position), index);
  }
});

test("open directories move and disappear with their keys", () => {
  const root = tree();
  root.update(windowOf(["d", "e"]));
  assert.equal(keysOf(root), "d d.1 e");
});

test("an open directory outside the window stays on its side", () => {
  const root = tree();
  root.update(windowOf(["c1", "c2"], 1, 4));
  assert.equal(keysOf(root), "? b.1 b.2 ? b.2.y ? c1 c2 ? d.1");
});

test("freed directories keep their size", () => {
  const root = tree();
  root.keepOnly(new Set([root]));
  assert.equal(keysOf(root), "b ? ? ? ? ? c d ?");
});
