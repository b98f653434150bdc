// Creating, editing and removing keys.

import assert from "node:assert/strict";
import {
  answer,
  button,
  checkAccessibility,
  create as createValue,
  edit,
  open,
  openKey,
  region,
  save,
  sees,
  seesValue,
  submit,
  test,
  treeItem,
} from "./browser.js";
import { change, get, group, put, putAll } from "./cluster.js";

test("a conflict shows the lines that changed, and overwrites only what was shown", async (page) => {
  const other = region(page, "The other change");
  const middle = "\nsame".repeat(96);
  await put("shared", `first${middle}\nlast`);
  await openKey(page, "shared");
  await edit(page, "mine");
  await put("shared", `FIRST${middle}\nLAST`);
  await sees(page.getByRole("alert"), "has changed since");
  await submit(page);
  await sees(other, "90 unchanged lines");
  assert.deepEqual(await other.locator("del, ins").allTextContents(), ["1−first", "1+FIRST", "98−last", "98+LAST"]);
  await put("shared", "theirs again");
  await submit(page, "Overwrite");
  await sees(other, "+theirs again");
  assert.equal(await get("shared"), "theirs again");
  await save(page, "Overwrite");
  assert.equal(await get("shared"), "mine");
  await button(page, "Undo save").click();
  await answer(page, "Undo");
  await seesValue(page, "theirs again");
});

test("an empty value is stored only on purpose", async (page) => {
  await openKey(page, "");
  await button(page, "New key").click();
  await page.getByRole("dialog").getByLabel("Key").fill("blank.password");
  await page.getByLabel("Kind").selectOption("empty");
  await answer(page, "Create");
  await seesValue(page, "This value is empty.");
  await put("emptied", "text");
  await openKey(page, "emptied");
  await seesValue(page, "text");
  await edit(page, "");
  await save(page, "Save empty value");
  assert.deepEqual([await get("blank.password"), await get("emptied")], ["", ""]);
});

test("JSON is edited formatted, reviewed, and not broken by accident", async (page) => {
  const [input, dialog] = [page.getByLabel("New value"), page.getByRole("dialog")];
  await put("settings", '{"retries":3}');
  await openKey(page, "settings");
  await button(page, "Edit").click();
  assert.equal(await input.inputValue(), '{\n  "retries": 3\n}');
  assert.ok(await button(page, "Review and save").isDisabled());
  for (const key of ["ArrowDown", "End", ",", "Enter"]) await page.keyboard.press(key);
  await sees(page.locator(".gutter"), /^1\s2\s3\s4$/);
  await checkAccessibility(page);
  await input.press("Control+Enter");
  await sees(dialog, /no longer valid JSON.*2−\s+"retries": 32\+\s+"retries": 3,/);
  await checkAccessibility(page);
  await page.keyboard.press("Enter");
  await dialog.waitFor({ state: "detached" });
  assert.equal(await get("settings"), '{"retries":3}');
  await page.keyboard.type('"a":1');
  await button(page, "Format").click();
  assert.equal(await input.inputValue(), '{\n  "retries": 3,\n  "a": 1\n}');
  await save(page);
  assert.equal(await get("settings"), '{"retries":3,"a":1}');
  await edit(page, "{");
  await save(page, "Save invalid JSON");
  assert.equal(await get("settings"), "{");
});

test("an undo never takes back the write of another client", async (page) => {
  await put("undone", "original");
  await openKey(page, "undone");
  await edit(page, "mine");
  await save(page);
  await button(page, "Undo save").click();
  await sees(page.getByRole("dialog"), "1−mine1+original");
  await put("undone", "theirs");
  await answer(page, "Undo");
  await sees(page.getByRole("alert"), "Nothing was changed");
  await button(page, "Undo save").waitFor({ state: "detached" });
  assert.equal(await get("undone"), "theirs");
});

test("typed text is dropped only after a question", async (page) => {
  const name = page.getByLabel("Key", { exact: true });
  await put("typed", "original");
  await open(page, `/locks/${group}`);
  await openKey(page, "typed");
  await edit(page, "mine");
  await page.keyboard.press("Escape");
  await answer(page, "Keep editing");
  await button(page, "Cancel").click();
  await answer(page, "Discard");
  await seesValue(page, "original");
  await button(page, "New key").click();
  await name.fill("/config/prod/db");
  await sees(page.getByRole("dialog"), "Did you mean config.prod.db?");
  for (let times = 0; times < 5; times++) await page.keyboard.press("Escape");
  await answer(page, "Keep editing");
  await page.goBack();
  await region(page, "Locks").waitFor();
  await page.goForward();
  await button(page, "New key").click();
  assert.equal(await name.inputValue(), "/config/prod/db");
  await answer(page, "Cancel");
  await answer(page, "Discard");
  await name.waitFor({ state: "detached" });
});

test("secrets are not in the page until they are clicked", async (page) => {
  /** @param {string} name */
  async function reveal(name) {
    const mask = button(region(page, name), "Reveal secret").first();
    await mask.waitFor();
    assert.doesNotMatch((await region(page, name).textContent()) ?? "", /hunter|68 75/);
    await mask.click();
    await sees(region(page, name), /hunter|68 75/);
  }
  await put("db.config", '{"user":"shop","password":"hunter2"}');
  await put("db.password", "hunter3");
  await openKey(page, "db");
  await reveal("Children");
  assert.doesNotMatch(await page.content(), /hunter3/);
  for (const key of ["db.config?view=hex", "db.password", "db.config"]) {
    await openKey(page, key);
    await reveal("Value");
  }
  await button(page, "Mask").click();
  await seesValue(page, '"user": "shop"');
  await button(page, "Reveal and edit").click();
  const input = page.getByLabel("New value");
  await input.fill((await input.inputValue()).replace("shop", "cart"));
  await button(page, "Review and save").click();
  await reveal("Your change");
  await answer(page, "Save");
  await seesValue(page, "cart");
  assert.equal(await get("db.config"), '{"user":"cart","password":"hunter2"}');
});

test("a directory is offered for removal only when its locks and owners allow it", async (page) => {
  const dialog = page.getByRole("dialog");
  /** @param {string} reason */
  async function seesRefusal(reason) {
    await openKey(page, "service");
    await button(page, "Remove").click();
    await sees(dialog, reason);
    assert.equal(await button(dialog, "Remove").count(), 0);
    await answer(page, "Cancel");
  }
  for (const name of ["web-1", "web-2"]) await change("PUT", `keys/service.${name}?parents&ttl=1h&owner=${name}`, "up");
  await change("POST", "locks/service.a:b?hold=1h&owner=stuck");
  await seesRefusal("contains the lock service.a:b");
  await openKey(page, "service.a:b");
  await button(page, "Release").click();
  await change("DELETE", "locks/service.a:b?owner=stuck");
  const { fencing_token } = await change("POST", "locks/service.a:b?hold=1h&owner=stuck");
  await answer(page, "Release");
  await sees(page.getByRole("alert"), "Nothing was changed");
  await sees(region(page, "Queue"), `holds${fencing_token}`);
  await button(page, "Release").click();
  await answer(page, "Release");
  await sees(page.getByRole("status"), "Released");
  await seesRefusal("several owners");
  await change("DELETE", "owners/web-2");
  await button(page, "Remove").click();
  await sees(dialog, "may still be using service.web-1");
  await answer(page, "Remove");
  await dialog.waitFor({ state: "detached" });
  assert.equal(await get("service"), undefined);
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

test("a directory that is removed during an edit is a conflict, and can be created again", async (page) => {
  await put("gone.deep.key", "original");
  await openKey(page, "gone.deep.key");
  await edit(page, "mine");
  await change("DELETE", "keys/gone?recursive");
  await submit(page);
  await sees(page.getByRole("alert"), "another client removed this key");
  await save(page, "Overwrite");
  assert.equal(await get("gone.deep.key"), "mine");
  await edit(page, "again");
  await save(page);
  await button(page, "Undo save").click();
  await change("DELETE", "keys/gone?recursive");
  await answer(page, "Undo");
  await sees(page.getByRole("alert"), "changed or removed this key meanwhile");
});

test("YAML is not broken by accident", async (page) => {
  const dialog = page.getByRole("dialog");
  await put("spring", "server:\n  port: 80\n  host: a\n");
  await openKey(page, "spring");
  await edit(page, "server:\n  port: 80\n host: a\n");
  await sees(page.locator(".hint"), "no longer valid YAML: line 3");
  await page.keyboard.press("Control+Enter");
  await sees(dialog, "no longer valid YAML");
  await page.keyboard.press("Enter");
  await dialog.waitFor({ state: "detached" });
  await save(page, "Save invalid YAML");
  await createValue(page, "app.yaml", "a: b: c");
  await sees(dialog, "not valid YAML: line 1");
  assert.equal(await get("app.yaml"), undefined);
  await answer(page, "Save invalid YAML");
  await seesValue(page, "a: b: c");
});

test("a change of only blanks or line endings is shown", async (page) => {
  await put("endings", "a\nb");
  await openKey(page, "endings");
  await edit(page, "mine");
  await put("endings", "a\r\nb");
  await submit(page);
  await sees(region(page, "The other change"), String.raw`1−a1+a\u{d}`);
});
