// A cluster with TLS and rules. The token may read `shop` and write `shop.cart`, both in the first of two groups.
// Another token may write the partition `cart.alice` of the keyspace `carts`.

import assert from "node:assert/strict";
import {
  answer,
  button,
  edit,
  open,
  openKey,
  region,
  save,
  search,
  sees,
  seesValue,
  test,
  treeItem,
} from "./browser.js";
import { ask, origin, setting } from "./cluster.js";

const token = setting("DTKV_TOKEN");

test("a token shows and offers only what its rules allow", async (page) => {
  await open(page, "/keys");
  await page.getByLabel("Token").fill("wrong");
  await button(page, "Sign in").click();
  await sees(page.getByRole("alert"), "token");
  await page.getByLabel("Token").fill(token);
  await button(page, "Sign in").click();
  await treeItem(page, "shop").waitFor();
  assert.equal(await page.getByRole("treeitem").count(), 1);

  await button(page, "Group 1").click();
  await sees(page.getByRole("dialog"), "Group 1");
  assert.equal(await page.getByRole("dialog").getByRole("link").count(), 1);
  await sees(page.getByRole("dialog"), "You may not read 2 more");
  await page.keyboard.press("Escape");

  await search(page, "name");
  await sees(page.getByRole("status"), /^1 match.* that you may read/);
  await page.getByRole("link", { name: /shop.\s*name/ }).click();
  await seesValue(page, "original");
  assert.equal(await button(page, "Edit").or(button(page, "Remove")).count(), 0);
  await sees(region(page, "Chosen key"), "You may write only at or below shop.cart");
  await openKey(page, "shop");
  await button(page, "Export").waitFor();
  assert.equal(await button(page, "Import").count(), 0);
  await openKey(page, "bank.name");
  await sees(region(page, "Chosen key"), "You may not read this key");
  await openKey(page, "shop.cart");
  await edit(page, "changed");
  await save(page);
  await seesValue(page, "changed");
  await open(page, "/locks");
  await sees(region(page, "Locks"), "No locks");
  await sees(page.getByRole("alert"), "only the keys that you may read");

  // A draft outlives the token of its identity, but another identity gets nothing, and cannot refuse the reload.
  /** @param {string} next */
  async function signInAfterExpiry(next) {
    await open(page, "token=expired");
    await page.getByLabel("Token").fill(next);
    await button(page, "Sign in").click();
    await button(page, "Sign out").waitFor();
    await openKey(page, "shop.cart");
  }
  await openKey(page, "shop.cart");
  await edit(page, "unsaved");
  await signInAfterExpiry(token);
  assert.equal(await page.getByLabel("New value").inputValue(), "unsaved");
  page.on("dialog", (dialog) => dialog.dismiss());
  await signInAfterExpiry(setting("DTKV_ADMIN_TOKEN"));
  await seesValue(page, "changed");
  assert.equal(await page.getByLabel("New value").or(button(page, "Undo save")).count(), 0);

  await button(page, "Sign out").click();
  await page.getByLabel("Token").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

test("only its identity or an administrator is offered to remove what a client owns", async (page) => {
  const admin = setting("DTKV_ADMIN_TOKEN");
  /** @param {string} bearer @param {string} method @param {string} path @param {string} [data] */
  const call = (bearer, method, path, data) =>
    page.request.fetch(`${origin}/v1/groups/1/${path}`, {
      method,
      data,
      headers: { Authorization: `Bearer ${bearer}` },
      failOnStatusCode: true,
    });
  /** @param {string} key @param {string} action */
  async function take(key, action) {
    await openKey(page, key);
    await sees(region(page, "Chosen key"), /web.*token:shop/);
    await button(page, action).click();
    await answer(page, action);
    await (action === "Remove" ? page.waitForURL(/shop.cart$/) : sees(page.getByRole("status"), "Released"));
  }
  await call(token, "DELETE", "keys/shop.cart");
  for (const name of ["a", "b"]) await call(token, "PUT", `keys/shop.cart.${name}?parents&ttl=1h&owner=web`, "v");
  await call(token, "POST", "locks/shop.cart.lock?hold=1h&owner=web");
  await call(admin, "PUT", "keys/shop.cart.foreign?ttl=1h", "foreign");

  await open(page, `token=${encodeURIComponent(token)}`);
  await take("shop.cart.a", "Remove");
  await openKey(page, "shop.cart.foreign");
  await seesValue(page, "foreign");
  assert.equal(await button(page, "Remove").count(), 0);
  await sees(region(page, "Chosen key"), "you need the right to operate");
  await button(page, "New key").click();
  await page.getByLabel("Key", { exact: true }).fill("shop.other");
  await sees(page.getByRole("dialog"), "You may write only at or below shop.cart");
  assert.ok(await button(page, "Create").isDisabled());

  await open(page, `token=${encodeURIComponent(admin)}`);
  await sees(page.getByRole("banner"), "token:admin");
  await call(admin, "PUT", "keys/shop.typed?ttl=1h&owner=token:typed", "v");
  await open(page, "/locks/1");
  await sees(page.locator(".owner"), /^"token:typed" as token:admin on "/);
  assert.deepEqual(
    new Set(await page.locator(".identity").allInnerTexts()),
    new Set(["as token:admin", "as token:shop"]),
  );
  await take("shop.cart.b", "Remove");
  await take("shop.cart.lock", "Release");
});

test("only a rule that names a keyspace opens it", async (page) => {
  await open(page, `token=${encodeURIComponent(setting("DTKV_ALICE_TOKEN"))}`);
  await open(page, "/keys");
  await treeItem(page, "cart.alice").click();
  await edit(page, "changed");
  await save(page);
  assert.equal(await page.getByRole("treeitem").count(), 1);
  await open(page, `token=${encodeURIComponent(setting("DTKV_ADMIN_TOKEN"))}`);
  await sees(page.getByRole("banner"), "token:admin");
  await open(page, "/keys/@carts/cart.alice");
  await sees(region(page, "Chosen key"), "You may not read this key");
});

test("a token leaves the address at once, and lasts until it is revoked", async (page) => {
  await open(page, `token=${encodeURIComponent(token)}`);
  await sees(page.getByRole("banner"), "token:shop");
  const devTools = await page.context().newCDPSession(page);
  const { entries } = await devTools.send("Page.getNavigationHistory");
  assert.ok(entries.every(({ url }) => !url.includes("token")));
  await page.reload();
  await region(page, "Nodes").waitFor();
  await openKey(page, "shop.name");
  await seesValue(page, "original");

  // The rules change during an edit.
  await page.request.put(`${origin}/v1/groups/1/keys/shop.cart.note?parents`, {
    data: "original",
    headers: { Authorization: `Bearer ${token}` },
    failOnStatusCode: true,
  });
  await openKey(page, "shop.cart.note");
  await edit(page, "unsaved");
  await page.route("**/v1/whoami", async (route) => {
    const caller = await (await route.fetch()).json();
    await route.fulfill({ json: { ...caller, rights: [{ prefix: "shop", read: true, write: false }] } });
  });
  await sees(region(page, "Chosen key"), "You may not write in this group");
  assert.ok(await button(page, "Review and save").isDisabled());
  await page.unrouteAll({ behavior: "wait" });

  await ask("revoke tokens");
  await page.getByLabel("Token").waitFor();
});
