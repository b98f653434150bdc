// The history, reasons, and the changes in one step: restore, move and copy.

/** @import { Locator, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { range } from "../../src/lib/numbers.js";
import {
  answer,
  button,
  checkAccessibility,
  chooseFile,
  edit,
  open,
  region,
  rendered,
  sees,
  seesValue,
  test,
} from "./browser.js";
import { change, get, origin, put, putAll } from "./cluster.js";

const MARKUP = "<img src=x> 1+1";

/** @param {Page} page @param {string} key */
const openKey = (page, key) => open(page, `/keys/@settings/${key}`);

/** Waits until the console knows that the keyspace keeps a history. @param {Page} page @param {string} key */
async function openPresent(page, key) {
  await openKey(page, key);
  await sees(page.getByRole("heading", { level: 1 }), key);
  await button(page, "History").waitFor();
}

/** @param {Page} page @param {string} text */
const giveReason = (page, text) => page.getByLabel("Reason", { exact: true }).fill(text);

/** @param {Locator} element */
const hasFocus = (element) => element.evaluate((element) => element === document.activeElement);

/** @param {string} key */
const lastChange = async (key) => (await change("GET", `history/${key}?limit=1`)).changes[0];

test("the history shows who has changed what and why, with secrets masked", async (page) => {
  const history = region(page, "History");
  await put("app.yaml", "pool: 5\npassword: hunter1");
  await put("app.password", "hunter2");
  await put("app.password", "hunter3");
  await put("app.erased", "first");
  await put("app.erased", "second");
  await change("POST", "forget/app.erased");
  await openPresent(page, "app.yaml");
  await button(page, "Reveal and edit").click();
  await page.getByLabel("New value").fill("pool: 50\npassword: other");
  await button(page, "Review and save").click();
  await page.keyboard.type(MARKUP);
  await page.keyboard.press("Enter");
  await sees(page.getByRole("status"), "Saved");

  await openKey(page, "app?show=history");
  await sees(
    history,
    / [+-]\d\d:\d\d.*on "127.0.0.1".*<img src=x> 1\+1.*changedyamlpool: 5.*pool: 50.*The history begins at 2/,
  );
  await button(history, "yaml").first().click();
  await sees(region(page, "yaml"), /−pool: 5.*\+pool: 50/);
  const erased = history.getByRole("row").filter({ hasText: /erased from the historysecond/ });
  assert.deepEqual([await erased.count(), await button(erased, "Restore").count()], [1, 0]);
  assert.doesNotMatch(await page.content(), /hunter|<img src="x"/);
  await checkAccessibility(page);
  await page.getByLabel("Until").fill("2001-01-01T00:00");
  await sees(history, "no such changes");
});

test("a restore writes its preview, and nothing that has changed since", async (page) => {
  const dialog = page.getByRole("dialog");
  await putAll(["shop.same", "shop.url", "shop.gone"]);
  await change("PUT", "keys/shop.url?reason=the+bad+one", "bad");
  await change("DELETE", "keys/shop.gone");
  await openKey(page, "shop?show=history");
  await button(page.getByRole("row").filter({ hasText: "the bad one" }), "Restore directory").focus();
  await page.keyboard.down("Enter");
  await sees(dialog, /Keyspace settings.*1 created, 1 changed, 0 removed.*shop.urlbadv/);
  // The key is still down, and repeats.
  await page.keyboard.down("Enter");
  await page.keyboard.up("Enter");
  await giveReason(page, "back");
  await checkAccessibility(page);
  await put("shop.unseen", "v");
  await answer(page, "Restore");
  await sees(dialog, /changed since the preview.*Nothing was changed.*1 removed/);
  assert.deepEqual([await get("shop.url"), await get("shop.unseen")], ["bad", "v"]);
  await answer(page, "Restore");
  await sees(dialog, "Restored in one step");
  assert.deepEqual([await get("shop.url"), await get("shop.gone"), await get("shop.unseen")], ["v", "v", undefined]);
  await answer(page, "Close");
  await sees(region(page, "History"), /back.*removedunseen/);
  await page.keyboard.press("Tab");
  assert.ok(await hasFocus(button(page, "Restore directory").first()));
});

test("the keyboard reaches the first Restore at once, and a narrow screen shows it", async (page) => {
  const first = button(page, "Restore directory").first();
  await page.setViewportSize({ width: 390, height: 844 });
  await page.emulateMedia({ reducedMotion: "no-preference" });
  for (const value of ["1", "2"]) await put("near.key", value);
  await openKey(page, "near?show=history");
  const row = await page.locator("tr.changed").boundingBox();
  assert.ok(row && row.y + row.height < 844, JSON.stringify(row));
  assert.equal(await rendered(page.locator("tr.changed"), (row) => getComputedStyle(row).animationName), "none");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  assert.ok(await hasFocus(first));
  await page.getByRole("tree").press("r");
  assert.ok(await hasFocus(first));
  await page.getByLabel("Filter the changes").press("r");
  assert.equal(await page.getByLabel("Filter the changes").inputValue(), "r");
});

test("a large write is one row, which opens to its keys and can be searched", async (page) => {
  const history = region(page, "History");
  await change("PUT", "keys/bulk.first?parents&reason=buried", "v");
  await putAll(range(0, 150).map((at) => `bulk.many.k${at}`));
  await openKey(page, "bulk?show=history");
  await sees(history, /151 keys in bulk.many151 created, 0 changed, 0 removed.*buried.*153 changes\./);
  assert.equal(await history.locator("tr.added").count(), 2);
  await button(history, "151 keys in bulk.many").click();
  await sees(history, "100 of 151 keys");
  await checkAccessibility(page);
  await button(history, "Show more keys").click();
  await sees(history, /many.k99.*151 of 151 keys/);
  assert.equal(await history.locator("tr.added").count(), 153);
  await page.getByLabel("Filter the changes").fill("k149");
  await sees(history, /many.k149.*1 match among 153 changes/);
  await page.getByLabel("Filter the changes").fill("127.0.0.1");
  await sees(history, /151 keys in bulk.many.*153 matches/);
});

test("a restore leaves out unchecked keys, and those whose values were erased", async (page) => {
  const dialog = page.getByRole("dialog");
  const box = (/** @type {string} */ key) => dialog.getByRole("checkbox", { name: `Restore part.${key}`, exact: true });
  const keys = ["part.url", "part.pool", "part.password"];
  await putAll(keys);
  await change("PUT", "keys/part.url?reason=the+release", "new");
  for (const key of ["part.pool", "part.password", "part.dir.key"]) await put(key, "new");
  await change("POST", "forget/part.password");
  await openKey(page, "part?show=history");
  await button(page.getByRole("row").filter({ hasText: "the release" }), "Restore directory").click();
  await sees(dialog, /0 created, 2 changed, 2 removed.*lacks the earlier value of 1 key/);
  assert.deepEqual([await box("password").isChecked(), await box("password").isDisabled()], [false, true]);
  assert.equal(await rendered(box("url"), (input) => input.parentElement?.getClientRects().length), 1);
  await box("url").uncheck();
  await box("dir").uncheck();
  const tint = rendered(box("dir"), (input) => getComputedStyle(input.closest("tr") ?? input).backgroundColor);
  assert.equal(await tint, "rgba(0, 0, 0, 0)");
  await box("pool").press("Space");
  await sees(dialog, "There is nothing to change");
  assert.deepEqual([await hasFocus(box("pool")), await box("dir.key").isChecked()], [true, false]);
  await box("url").check();
  await sees(dialog, "0 created, 1 changed, 0 removed");
  await box("url").press("Enter");
  await checkAccessibility(page);
  assert.equal(await get("part.url"), "new");
  await answer(page, "Restore");
  await sees(dialog, "Restored in one step");
  assert.deepEqual(await Promise.all([...keys, "part.dir.key"].map((key) => get(key))), ["v", "new", "new", "new"]);
});

test("a preview shows, finds and leaves out any of its keys", async (page) => {
  const [dialog, changes] = [page.getByRole("dialog"), region(page, "Changes")];
  const filter = page.getByRole("searchbox", { name: "Filter the changes" });
  const keys = range(0, 250).map((number) => `wide.k${100 + number}`);
  await putAll(keys);
  const bad = JSON.stringify(Object.fromEntries(keys.map((key) => [key.slice("wide.".length), "bad"])));
  const { plan } = await change("POST", "import/wide?atomic&dry_run", bad);
  await change("POST", `import/wide?atomic&plan=${plan}&reason=the+release`, bad);
  await put("wide.k249", "the fix");
  await openKey(page, "wide?show=history");
  await button(page.getByRole("row").filter({ hasText: "the release" }), "Restore directory").click();
  await sees(changes, "Showing 100 of 250");
  await button(changes, "Show more keys").click();
  await button(changes, "Show more keys").click();
  await sees(changes, /wide.k349.*Showing 250 of 250/);
  await filter.fill("K249");
  await sees(changes, /the fix.*Showing 1 of 1. The filter hides 249 more/);
  await changes.getByRole("checkbox").uncheck();
  await sees(dialog, "0 created, 249 changed, 0 removed");
  await filter.press("Enter");
  await checkAccessibility(page);
  assert.equal(await get("wide.k349"), "bad");
  await answer(page, "Restore");
  await sees(dialog, "Restored in one step");
  assert.deepEqual([await get("wide.k249"), await get("wide.k349")], ["the fix", "v"]);
  await answer(page, "Close");

  await put("narrow.own", "v");
  await openPresent(page, "wide");
  await button(page, "Move to…").click();
  await page.getByLabel("New key").fill("narrow");
  await page.getByLabel("If it exists").selectOption("replace");
  await changes.getByRole("checkbox", { name: "Move narrow.own" }).uncheck();
  await filter.fill("k349");
  await changes.getByRole("checkbox", { name: "Move narrow.k349" }).uncheck();
  await sees(dialog, "249 created, 0 changed, 249 removed");
  assert.doesNotMatch(await dialog.innerText(), /temporary/);
  assert.equal(await changes.getByRole("checkbox", { name: "Move wide.k349" }).isChecked(), false);
  await answer(page, "Move");
  await sees(dialog, "Moved in one step");
  const after = ["narrow.own", "wide.k349", "narrow.k349", "narrow.k348", "wide.k348"];
  assert.deepEqual(await Promise.all(after.map((key) => get(key))), ["v", "v", undefined, "v", undefined]);
});

test("a restore that lacks too many values says what works instead", async (page) => {
  const parts = ["a", "b"].map((part) => range(0, 510).map((at) => `erased.${part}.${at}`));
  for (const keys of parts) await putAll(keys);
  await change("PUT", "keys/erased.url?reason=the+release", "new");
  for (const part of ["a", "b"]) await change("DELETE", `keys/erased.${part}?recursive`);
  await change("POST", "forget/erased?recursive");
  await openKey(page, "erased?show=history");
  await button(page.getByRole("row").filter({ hasText: "the release" }), "Restore directory").click();
  await sees(page.getByRole("dialog"), /more than 1,000 keys.*dtkv rollback --except/);
});

test("a restore that lacks the values of very long keys says the same", async (page) => {
  await putAll(range(0, 20).map((at) => `lengthy.part.${"k".repeat(4000)}${at}`));
  await change("PUT", "keys/lengthy.url?reason=the+release", "new");
  await change("DELETE", "keys/lengthy.part?recursive");
  await change("POST", "forget/lengthy?recursive");
  await openKey(page, "lengthy?show=history");
  await button(page.getByRole("row").filter({ hasText: "the release" }), "Restore directory").click();
  await sees(page.getByRole("dialog"), /do not fit into one request.*dtkv rollback --except/);
});

test("a removed key is found beyond the first page, and restored", async (page) => {
  const removed = region(page, "Removed keys");
  await put("old.needle", "precious");
  await putAll(Array.from({ length: 150 }, (_, at) => `old.hay.${at}`));
  await openPresent(page, "old.needle");
  await button(page, "Remove").click();
  await sees(page.getByRole("dialog"), "You can restore it");
  await giveReason(page, "unused");
  await answer(page, "Remove");
  await sees(region(page, "Children"), "hay");
  for (const at of range(0, 150)) await change("DELETE", `keys/old.hay.${at}`);
  await change("DELETE", "keys/old.hay");
  await button(page, "Removed keys").click();
  await sees(removed, "100 changes so far");
  await button(page, "Show older changes").click();
  await sees(removed, /precious.*152 changes\./);
  await page.getByLabel("Filter the changes").fill("UNUSED");
  await sees(removed, "1 match among 152 changes");
  await button(removed, "Restore").click();
  await answer(page, "Restore");
  await sees(page.getByRole("dialog"), "Restored in one step");
  assert.deepEqual([await get("old.needle"), await get("old.hay")], ["precious", undefined]);
});

test("a removal warns if the history cannot hold it, or there is none", async (page) => {
  for (const name of ["a", "b"]) await put(`large.${name}`, "x".repeat(800_000));
  await openPresent(page, "large");
  await button(page, "Remove").click();
  await sees(page.getByRole("dialog"), /cannot undo this.*too large for the history/);
  await button(page.getByRole("dialog"), "Remove").click();
  await page.getByLabel("Remove these keys for good").check();
  await answer(page, "Remove");
  await fetch(`${origin}/v1/keyspaces/config/keys/plain`, { method: "PUT", body: "v" });
  await open(page, "/keys/@config/plain");
  await seesValue(page, "v");
  await button(page, "Remove").click();
  await sees(page.getByRole("dialog"), "cannot undo this");
  assert.ok(await page.getByLabel("Reason", { exact: true }).isHidden());
});

test("a copy keeps secrets masked, and a move whose answer is lost reports its success", async (page) => {
  const [dialog, target] = [page.getByRole("dialog"), page.getByLabel("New key")];
  await put("secrets.db", "hunter4");
  await put("taken.other", "v");
  await openPresent(page, "secrets");
  await button(page, "Copy to…").click();
  await target.fill("taken");
  await sees(dialog, '"taken" exists');
  assert.ok(await button(dialog, "Copy").isDisabled());
  await page.getByLabel("If it exists").selectOption("replace");
  await sees(dialog, "1 created, 0 changed, 1 removed");
  assert.doesNotMatch(await dialog.innerText(), /hunter/);
  await target.press("Enter");
  await checkAccessibility(page);
  assert.equal(await get("taken.other"), "v");
  await answer(page, "Copy");
  await answer(page, "Close");
  await sees(page.getByRole("heading", { level: 1 }), "taken");

  await button(page, "Move to…").click();
  await target.fill("moved");
  await giveReason(page, "renamed");
  let attempts = 0;
  await page.route(/\/move\/.*plan=/, async (route) => {
    if (attempts++ > 0) return route.fallback();
    await route.fetch();
    await open(page, "/cluster");
    return route.abort();
  });
  await answer(page, "Move");
  await sees(page.locator(".outcomes"), "Moved taken in keyspace settings");
  assert.deepEqual(
    [attempts, await get("moved.db"), await get("taken"), (await lastChange("moved.db")).reason],
    [2, "hunter4", undefined, "renamed"],
  );
});

test("an import, a new key and an undo take a reason", async (page) => {
  await openPresent(page, "release");
  await button(page, "Import").click();
  await chooseFile(page, "a.json", '{"a": 1, "b": 2}');
  await giveReason(page, "version 2");
  const [request] = await Promise.all([page.waitForRequest(/\/import\/.*plan=/), answer(page, "Import")]);
  await answer(page, "Close");
  assert.match(request.url(), /&atomic&/);
  assert.equal((await lastChange("release.b")).reason, "version 2");

  await button(page, "New key").click();
  await page.getByLabel("Key", { exact: true }).fill("release.c");
  await page.getByRole("dialog").getByRole("textbox", { name: "Value" }).fill("3");
  await giveReason(page, "forgotten");
  await answer(page, "Create");
  await seesValue(page, "3");
  assert.equal((await lastChange("release.c")).reason, "forgotten");
  await edit(page, "4");
  await button(page, "Review and save").click();
  await answer(page, "Save");
  await button(page, "Undo save").click();
  await giveReason(page, "a typo");
  await answer(page, "Undo");
  await sees(page.getByRole("status"), "Undone");
  assert.equal((await lastChange("release.c")).reason, "a typo");
});

test("above the partitions, a restore covers one of them", async (page) => {
  const url = (/** @type {string} */ key) => `${origin}/v1/keyspaces/carts/keys/cart.${key}`;
  await fetch(`${url("alice.book")}?parents`, { method: "PUT", body: "1" });
  await fetch(`${url("bob.book")}?parents`, { method: "PUT", body: "1" });
  await open(page, "/keys/@carts?show=history");
  await button(page, "Restore partition").last().click();
  await answer(page, "Restore");
  await sees(page.getByRole("dialog"), "Restored in one step");
  assert.deepEqual([(await fetch(url("alice"))).status, (await fetch(url("bob"))).status], [404, 200]);
});

test("an import that cannot take one step says so, unless the user insists", async (page) => {
  const [dialog, oneStep] = [page.getByRole("dialog"), page.getByLabel("In one step")];
  await open(page, "/keys/@carts/wide");
  await button(page, "Import").click();
  await chooseFile(page, "a.json", '{"a": {"k": 1}, "b": {"k": 2}}');
  await sees(dialog, /2 created.*does not fit into one step/);
  assert.equal(await oneStep.isChecked(), false);
  await chooseFile(page, "b.json", '{"a": {"k": 1}}');
  await sees(dialog, "1 created");
  assert.ok(await oneStep.isChecked());
  await oneStep.uncheck();
  await oneStep.check();
  await chooseFile(page, "a.json", '{"a": {"k": 1}, "b": {"k": 2}}');
  await sees(dialog, /a.json: .*partition/);
  assert.ok(await button(dialog, "Import").isDisabled());
});
