// Creating, editing and removing keys.

import assert from "node:assert/strict";
import { button, edit, openKey, region, save, sees, seesValue, test, treeItem } from "./browser.js";
import { get, put, putAll } from "./cluster.js";

test("a conflict shows the other change, and overwrites only what was shown", async (page) => {
  await put("shared", "original");
  await openKey(page, "shared");
  await edit(page, "mine");
  await put("shared", "theirs");
  await sees(page.getByRole("alert"), "has changed since");
  await button(page, "Save").click();
  await sees(region(page, "The other change"), "− original+ theirs");
  await put("shared", "theirs again");
  await button(page, "Overwrite with my edit").click();
  await sees(region(page, "The other change"), "+ theirs again");
  assert.equal(await get("shared"), "theirs again");
  await save(page, "Overwrite with my edit");
  assert.equal(await get("shared"), "mine");
});

test("a write whose answer is lost is repeated, and applied once", async (page) => {
  await put("once", "original");
  await openKey(page, "once");
  await edit(page, "mine");
  await page.route(
    "**/keys/once",
    async (route) => {
      await route.fetch();
      await put("once", "later");
      await route.abort();
    },
    { times: 1 },
  );
  await save(page);
  assert.equal(await get("once"), "later");
});

test("edits keep every other byte, and survive a look at another key", async (page) => {
  await put("windows", "\ufeffa\r\nb");
  await put("raw%FF%E2%80%AE", new Uint8Array([0, 255]));
  await openKey(page, "windows");
  await edit(page, "a\nb\nc");
  await treeItem(page, String.raw`raw\xff\u{202e}`).click();
  await seesValue(page, "00 ff");
  await edit(page, "00 ff 0d");
  await save(page);
  assert.equal(await get("raw%FF%E2%80%AE", "hex"), "00ff0d");
  await page.goBack();
  await save(page);
  assert.equal(await get("windows"), "\ufeffa\r\nb\r\nc");
});

test("new keys overwrite nothing", async (page) => {
  const dialog = page.getByRole("dialog");
  /** @param {string} key */
  async function create(key) {
    await dialog.getByLabel("Key", { exact: true }).fill(key);
    await button(page, "Create").click();
  }
  await put("taken", "original");
  await openKey(page, "");
  await button(page, "New key").click();
  await dialog.getByRole("textbox", { name: "Value" }).fill("fresh");
  await create("taken");
  await sees(dialog, "already exists");
  await create("new.a/b?c");
  await seesValue(page, "fresh");
  assert.deepEqual([await get("taken"), await get("new.a%2Fb%3Fc")], ["original", "fresh"]);
  await button(page, "New key").click();
  await dialog.getByLabel("Kind").selectOption("Directory");
  await dialog.getByLabel("TTL").fill("1h");
  await create("new.folder");
  await sees(page.getByRole("definition"), "Directory, temporary");
  await button(page, "Remove").click();
  await button(dialog, "Remove").click();
  await page.waitForURL(/\/new$/);
  assert.equal(await get("new.folder"), undefined);
});

test("a removal takes only the keys that it has counted", async (page) => {
  const dialog = page.getByRole("dialog");
  await putAll(["old.a", "old.b.c"]);
  await openKey(page, "old");
  await treeItem(page, "old").waitFor();
  await button(page, "Remove").click();
  await sees(dialog, "old and the 3 keys below it");
  await put("old.b.d", "new");
  await button(dialog, "Remove").click();
  await sees(dialog, /4 keys below it.*Nothing was removed/);
  assert.equal(await get("old.b.d"), "new");
  await button(dialog, "Remove").click();
  await treeItem(page, "old").waitFor({ state: "detached" });
  assert.equal(await get("old"), undefined);
  await put("single", "v");
  await openKey(page, "single");
  await button(page, "Remove").click();
  await button(dialog, "Remove").click();
  await dialog.waitFor({ state: "detached" });
  assert.equal(await get("single"), undefined);
});
