// A cluster with TLS and rules. The token may read `shop` and write `shop.cart`, both in the first of two groups.

import assert from "node:assert/strict";
import { button, edit, open, openKey, region, save, search, sees, seesValue, test, treeItem } from "./browser.js";
import { ask, setting } from "./cluster.js";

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
  await page.keyboard.press("Escape");

  await search(page, "name");
  await sees(page.getByRole("status"), /^1 match/);
  await page.getByRole("link", { name: /shop.\s*name/ }).click();
  await seesValue(page, "original");
  assert.equal(await button(page, "Edit").or(button(page, "Remove")).count(), 0);
  await openKey(page, "bank.name");
  await sees(region(page, "Chosen key"), "You may not read this key");
  await openKey(page, "shop.cart");
  await edit(page, "changed");
  await save(page);
  await seesValue(page, "changed");
  await open(page, "/locks");
  await sees(region(page, "Locks"), "No locks");

  await button(page, "Sign out").click();
  await page.getByLabel("Token").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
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
  await ask("revoke tokens");
  await page.getByLabel("Token").waitFor();
});
