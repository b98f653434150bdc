/** @import { Query, Store } from "../../src/api/store.js" */
import assert from "node:assert/strict";
import { test } from "node:test";
import { shardsInRange, shardsOf, toShardColumns } from "../../src/cluster/columns.js";
import { TreeLoader } from "../../src/keys/tree-loader.js";
import { range } from "../../src/lib/numbers.js";
import { readableRoots } from "../../src/lib/rights.js";
import { findSpaces, partitionOf, preselectedSpace, rememberSpace, spacesOf } from "../../src/lib/space.js";
import { toQueues } from "../../src/locks/queues.js";
import { href, parseRoute } from "../../src/route.js";
import { largeStatus, manyKeyspaces } from "../large-status.js";

test("the keyspace 7 is not the group 7", () => {
  for (const [hash, space] of Object.entries({ "#/keys/7/a": 7, "#/keys/@7/a": "7", "#/keys/@a.b-c/a": "a.b-c" })) {
    assert.deepEqual(parseRoute(hash), { page: "keys", space, key: "a" });
    assert.equal(href(parseRoute(hash)), hash);
  }
  assert.equal(toQueues([7, "7"].map((space) => ({ space, key: "job.a" }))).length, 2);
  assert.equal(parseRoute("#/keys/@../a").space, undefined);
});

test("a right covers only the keyspaces that it names", () => {
  const rights = [
    { prefix: "old", read: true, write: false },
    { prefix: "one", groups: [], keyspaces: ["7"], read: true, write: false },
    { prefix: "all", groups: [], keyspaces: ["*"], read: true, write: false },
  ];
  assert.deepEqual(
    [7, "7", "carts"].map((space) => readableRoots(rights, space).join()),
    ["old", "all,one", "all"],
  );
});

test("a partition is the first segments of a key", () => {
  assert.deepEqual(
    ["", "a", "a.", "a.b", "a.b.c"].map((key) => partitionOf(key, 2)),
    [undefined, undefined, undefined, "a.b", "a.b"],
  );
  assert.equal(partitionOf("a", 0), "");
});

test("keyspaces come before groups, but never hide an exact match", () => {
  const spaces = spacesOf({ ...manyKeyspaces(), groups: largeStatus().groups });
  assert.deepEqual(
    ["", "7", "g7", " M-70"].map((text) => findSpaces(spaces, text)[0]?.id),
    ["team-000", 7, 7, "team-700"],
  );
});

test("zooming finds one lagging replica among 1,000 keyspaces, on any screen", () => {
  const all = shardsOf(manyKeyspaces());
  for (const columnsMax of range(5, 40)) {
    let [shards, name] = [all, ""];
    for (const _ of range(0, 10)) {
      const columns = toShardColumns(shards, columnsMax);
      const [column, ...others] = columns.filter(({ state }) => state !== "ok");
      assert.ok(column && others.length === 0 && columns.length <= columnsMax);
      [shards, name] = [shardsInRange(all, `${column.first}-${column.last}`), column.name];
    }
    assert.equal(name, "Shard 37 of team-700");
  }
});

test("a directory without a count grows, shrinks, and is refreshed without skipping", async () => {
  let keys = range(1000, 3000).map(String);
  let skips = 0;
  /** @param {string} _ @param {Query} query */
  function read(_, { after = "", skip, limit }) {
    skips += skip ? 1 : 0;
    const rest = keys.filter((key) => key > after).slice(Number(skip));
    const children = rest.slice(0, Number(limit)).map((key) => ({ key }));
    return { isImplicit: true, children, matched: rest.length, next: rest.length > children.length };
  }
  /** @type {unknown} */
  const store = { may: () => true, read, pages: (key = "", query = {}) => [read(key, query)] };
  const loader = new TreeLoader(/** @type {Store} */ (store), new AbortController().signal);
  const { root } = loader;
  const loadEnd = () => loader.load([root.rowAt(root.size - 1)]);
  await loader.load([]);
  assert.equal(root.size, 501);
  assert.equal(await loader.reveal("2000"), 1000);
  for (const _ of range(0, 3)) await loader.load([root.rowAt(1000)]);
  assert.deepEqual([root.itemAt(1000)?.key, skips], ["2000", 1]);
  for (const _ of range(0, 3)) await loadEnd();
  assert.deepEqual([root.size, root.itemAt(1999)?.key], [2000, "2999"]);
  keys = keys.slice(0, 3);
  for (const _ of range(0, 2)) await loadEnd();
  assert.deepEqual([root.size, root.itemAt(2)?.key], [3, "1002"]);
});

test("a page preselects the space that the user was last in, and no empty group before a keyspace", () => {
  const spaces = [{ id: 1, keys: 0 }, { id: "config" }, { id: "shop" }];
  assert.equal(preselectedSpace(spaces), "config");
  rememberSpace("shop");
  rememberSpace(undefined);
  assert.equal(preselectedSpace(spaces), "shop");
});
