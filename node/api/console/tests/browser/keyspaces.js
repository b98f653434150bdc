// A cluster with only keyspaces: `carts` has 4 shards and the depth 2, `config` has one tree and a quota of 64 KiB.

import assert from "node:assert/strict";
import { range } from "../../src/lib/numbers.js";
import { manyKeyspaces } from "../large-status.js";
import {
  answer,
  button,
  checkAccessibility,
  edit,
  open,
  region,
  save,
  search,
  sees,
  seesValue,
  test,
  treeItem,
} from "./browser.js";
import { change, eventually, get, origin, put } from "./cluster.js";

test("keys work within partitions, and nothing is offered or requested that is refused above them", async (page) => {
  /** @type {string[]} */
  const refused = [];
  page.on("response", (response) => response.status() === 400 && refused.push(response.url()));
  const items = range(1000, 2200).map((user) => ({ key: `cart.u${user}.book`, value: "v" }));
  for (const part of [items.slice(0, 600), items.slice(600)]) {
    const batch = { method: "POST", body: JSON.stringify({ items: part }) };
    await eventually(async () => assert.ok((await fetch(`${origin}/v1/keyspaces/carts/batch/put?parents`, batch)).ok));
  }
  await open(page, "/keys");
  await treeItem(page, "cart").click();
  await sees(region(page, "Chosen key"), /first 2 segments.*above the partitions.*u1000/);
  assert.equal(await button(page, "Remove").count(), 0);
  await put("cart.alice.pen", "1");
  await treeItem(page, "alice").waitFor();
  await sees(region(page, "Children"), "alice");
  await checkAccessibility(page);

  await open(page, "/keys/@carts/cart.u2100.book");
  await treeItem(page, "u2101").waitFor();
  await put("cart.u2100.book", "theirs");
  await seesValue(page, "theirs");
  await edit(page, "mine");
  await save(page);
  assert.equal(await get("cart.u2100.book"), "mine");

  await button(page, "New key").click();
  await page.getByLabel("Key", { exact: true }).fill("wish");
  await sees(page.getByRole("dialog"), "first 2 segments");
  assert.ok(await button(page, "Create").isDisabled());
  await page.getByLabel("Key", { exact: true }).fill("wish.bob.pen");
  await page.getByRole("dialog").getByRole("textbox", { name: "Value" }).fill("blue");
  await answer(page, "Create");
  await seesValue(page, "blue");

  await open(page, "/keys/@carts");
  await page.getByPlaceholder("Search this keyspace").waitFor();
  await search(page, "pen");
  await sees(page.getByRole("status"), /^2 matches/);
  await open(page, "/keys/@carts/wish.bob");
  await sees(region(page, "Children"), "blue");
  await button(page, "Remove").click();
  await answer(page, "Remove");
  await page.waitForURL(/wish$/);
  assert.equal(await get("wish.bob.pen"), undefined);

  await change("POST", "locks/cart.alice.checkout?hold=1h&owner=web");
  await open(page, "/locks");
  await page.getByRole("link", { name: "cart.alice.checkout" }).click();
  await button(page, "Release").click();
  await answer(page, "Release");
  await sees(page.getByRole("status"), "Released");
  assert.deepEqual(refused, []);
});

test("a full keyspace shows as a problem, and a write to it is not repeated", async (page) => {
  const large = { method: "PUT", body: "v".repeat(70_000) };
  let number = 0;
  await eventually(async () =>
    assert.equal((await fetch(`${origin}/v1/keyspaces/config/keys/large${number++}`, large)).status, 507),
  );
  await open(page, "/cluster");
  await sees(region(page, "Health"), /config.*quota/);
  await sees(region(page, "Keyspaces"), /configfull.* of 64 KiB/);
  assert.equal(await region(page, "Groups").count(), 0);
  await page.getByLabel("Shard 3 of carts: ok").click();
  await sees(region(page, "Shards"), "carts/3okn1");
  await checkAccessibility(page);

  let writes = 0;
  page.on("request", (request) => request.method() === "PUT" && writes++);
  await open(page, "/keys/@config");
  await button(page, "New key").click();
  await page.getByLabel("Key", { exact: true }).fill("more");
  await page.getByRole("dialog").getByRole("textbox", { name: "Value" }).fill("v");
  await answer(page, "Create");
  await sees(page.getByRole("alert"), /quota.*Nothing was changed/);
  assert.equal(writes, 1);
});

test("a partition can be changed while another shard has no quorum", async (page) => {
  await put("cart.carol.pen", "1");
  const json = { status: 503, code: "GROUP_NOT_READY", detail: "no leader" };
  await page.route(/carts\/keys\/(cart)?\?.*timeout/, (route) =>
    route.fulfill({ status: 503, contentType: "application/problem+json", json }),
  );
  await open(page, "/keys/@carts/cart.carol.pen");
  await sees(page.getByRole("alert"), "No quorum answers for a shard of keyspace carts");
  await edit(page, "2");
  await save(page);
});

test("one of 1,000 keyspaces can be found", async (page) => {
  await page.route("**/v1/status", (route) => route.fulfill({ json: manyKeyspaces() }));
  await open(page, "/cluster");
  await sees(region(page, "Shards"), /team-700\/37.*9,000 entries behind/);
  await region(page, "Keyspaces").getByRole("link").first().click();
  await button(page, "Keyspace team-700").click();
  await page.getByLabel("Name or number").fill("987");
  await page.getByRole("link", { name: "Keyspace team-987" }).click();
  await page.waitForURL(/keys\/@team-987$/);
});
