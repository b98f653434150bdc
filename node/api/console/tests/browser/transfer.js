// Importing and exporting a directory.

/** @import { Page } from "playwright-core" */
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { range } from "../../src/lib/numbers.js";
import { answer, button, checkAccessibility, chooseFile, openKey, region, sees, test } from "./browser.js";
import { change, get, group, put, putAll } from "./cluster.js";

/** @param {Page} page @param {string} format */
async function save(page, format) {
  await page.getByRole("dialog").getByRole("combobox").selectOption(format);
  const [download] = await Promise.all([page.waitForEvent("download"), answer(page, "Download")]);
  return { name: download.suggestedFilename(), bytes: await readFile(await download.path()) };
}

test("an import applies its preview, and nothing that has changed since", async (page) => {
  const dialog = page.getByRole("dialog");
  await putAll(["app.same", "app.version", "app.old"]);
  await openKey(page, "app");
  await button(page, "Import").click();
  await chooseFile(page, "app.json", Buffer.from('{\n"a": }'));
  await sees(dialog, /app.json: Line 2/);
  assert.ok(await button(dialog, "Import").isDisabled());

  const yaml = "\ufeffsame: v\r\nversion: 1.10\r\ndb:\r\n  user:\r\n  password: hunter2\r\n";
  await chooseFile(page, "app.yaml", Buffer.from(yaml, "utf16le"));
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

test("an import neither writes nor prunes the keys that are unchecked", async (page) => {
  const [dialog, changes] = [page.getByRole("dialog"), region(page, "Changes")];
  const names = range(100, 350).map((number) => `k${number}`);
  await putAll([...names, "old.kept", "old.gone"].map((name) => `wide.${name}`));
  await openKey(page, "wide");
  await button(page, "Import").click();
  await chooseFile(page, "wide.env", Buffer.from(names.map((name) => `${name}=new\n`).join("")));
  await sees(changes, "Showing 100 of 250");
  await page.getByRole("searchbox", { name: "Filter the changes" }).fill("k349");
  await changes.getByRole("checkbox", { name: "Import k349" }).uncheck();
  await page.getByLabel("Prune").check();
  await page.getByRole("searchbox", { name: "Filter the changes" }).fill("");
  await changes.getByRole("checkbox", { name: "Import old.kept" }).uncheck();
  await sees(dialog, "0 created, 249 changed, 0 same, 1 removed");
  await answer(page, "Import and remove 1 key");
  await sees(dialog, "Imported: ");
  const after = ["k348", "k349", "old.kept", "old.gone"].map((name) => get(`wide.${name}`));
  assert.deepEqual(await Promise.all(after), ["new", "v", "v", undefined]);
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
  await chooseFile(page, name, bytes);
  await answer(page, "Import");
  await sees(dialog, "Imported: 2 created");
  assert.deepEqual(
    [name, await get("to.text"), await get("to.binary", "hex")],
    [`g${group}-from.jsonl`, "grün", "ff00"],
  );
});

test("a preview shows where long values differ, and opens to all changed lines", async (page) => {
  const changes = region(page, "Changes");
  const lines = (/** @type {string} */ pool) => `${"same\n".repeat(200)}pool=${pool}\npassword=hunter${pool}`;
  const url = (/** @type {string} */ host) => `${"x".repeat(500)}//${host}/${"y".repeat(500)}`;
  await put("long.url", url("old-host"));
  await put("long.lines", lines("5"));
  await openKey(page, "long");
  await button(page, "Import").click();
  await chooseFile(page, "long.json", JSON.stringify({ url: url("new-host"), lines: lines("50") }));
  await sees(changes, /…x+\/\/old-host\/y+….*\/\/new-host/);
  await button(changes, "lines").click();
  await sees(region(page, "lines"), /197 unchanged lines.*201−pool=5.*201\+pool=50/);
  assert.doesNotMatch(await page.content(), /hunter/);
  await checkAccessibility(page);
});

test("the dialog outlasts its file picker, and reads a corrected file again", async (page) => {
  const [field, directory] = [page.getByLabel("File", { exact: true }), await mkdtemp(`${tmpdir()}/dtkv-console-`)];
  await openKey(page, "picked");
  await button(page, "Import").click();
  await page.getByLabel("Separator").fill("/");
  try {
    for (const port of ["8001", "8002"]) {
      await writeFile(`${directory}/app.yaml`, `a/port: ${port}`);
      await field.dispatchEvent("cancel", { bubbles: true });
      await field.setInputFiles(`${directory}/app.yaml`);
      await sees(region(page, "Changes"), `a.port${port}`);
    }
  } finally {
    await rm(directory, { recursive: true });
  }
});

test("an import takes profiles, and an export makes lists", async (page) => {
  await openKey(page, "spring");
  await button(page, "Import").click();
  await chooseFile(page, "application.yaml", "hosts: [a]\n---\nspring.config.activate.on-profile: prod\nhosts: [b, c]");
  await page.getByLabel("Spring profiles").fill("eu, prod");
  await sees(region(page, "Changes"), /hosts.0b.*hosts.1c/);
  await answer(page, "Import");
  await answer(page, "Close");
  await button(page, "Export").click();
  await page.getByLabel("Make lists").check();
  assert.deepEqual(JSON.parse((await save(page, "json")).bytes.toString()), { hosts: ["b", "c"] });
});
