// Importing and exporting a directory.

/** @import { Page } from "playwright-core" */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { answer, button, checkAccessibility, openKey, region, sees, test } from "./browser.js";
import { change, get, put, putAll } from "./cluster.js";

/** @param {Page} page @param {string} name @param {Buffer} buffer */
const choose = (page, name, buffer) =>
  page.getByLabel("File", { exact: true }).setInputFiles({ name, mimeType: "text/plain", buffer });

/** @param {Page} page @param {string} format */
async function save(page, format) {
  await page.getByRole("combobox").selectOption(format);
  const [download] = await Promise.all([page.waitForEvent("download"), answer(page, "Download")]);
  return { name: download.suggestedFilename(), bytes: await readFile(await download.path()) };
}

test("an import applies its preview, and nothing that has changed since", async (page) => {
  const dialog = page.getByRole("dialog");
  await putAll(["app.same", "app.version", "app.old"]);
  await openKey(page, "app");
  await button(page, "Import").click();
  await choose(page, "app.json", Buffer.from('{\n"a": }'));
  await sees(dialog, /app.json: Line 2/);
  assert.ok(await button(dialog, "Import").isDisabled());

  const yaml = "\ufeffsame: v\r\nversion: 1.10\r\ndb:\r\n  user:\r\n  password: hunter2\r\n";
  await choose(page, "app.yaml", Buffer.from(yaml, "utf16le"));
  await page.getByLabel("Prune").check();
  await sees(dialog, "Read as YAML: 2 created, 1 changed, 1 same, 1 removed");
  await sees(region(page, "Changes"), /removedoldv.*changedversionv1.10.*db.userempty/);
  assert.doesNotMatch(await dialog.innerText(), /hunter2/);
  await checkAccessibility(page);

  await put("app.unseen", "v");
  await answer(page, "Import and remove 1 key");
  await sees(dialog, /changed since the preview.*Nothing was changed/);
  assert.deepEqual([await get("app.version"), await get("app.unseen")], ["v", "v"]);
  await answer(page, "Import and remove 2 keys");
  await sees(dialog, "Imported: 2 created");
  assert.deepEqual([await get("app.version"), await get("app.db.user"), await get("app.old")], ["1.10", "", undefined]);
});

test("an export names what it leaves out, and JSON Lines import to the same keys", async (page) => {
  const dialog = page.getByRole("dialog");
  await put("from.text", "grün");
  await put("from.binary", new Uint8Array([255, 0]));
  await change("PUT", "keys/from.temporary?ttl=1h", "v");
  await openKey(page, "from");
  await button(page, "Export").click();
  assert.deepEqual(JSON.parse((await save(page, "json")).bytes.toString()), { text: "grün" });
  await sees(dialog, /lacks 1 key.*from.binary.*from.temporary/);
  await checkAccessibility(page);
  const { name, bytes } = await save(page, "jsonl");
  await answer(page, "Close");

  await openKey(page, "to");
  await sees(region(page, "Chosen key"), "does not exist");
  await button(page, "Import").click();
  await choose(page, name, bytes);
  await answer(page, "Import");
  await sees(dialog, "Imported: 2 created");
  assert.deepEqual([name, await get("to.text"), await get("to.binary", "hex")], ["from.jsonl", "grün", "ff00"]);
});
