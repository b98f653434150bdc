// Two clusters with a keyspace `config` of 64 KiB. The first also has `staging`; `DTKV_OTHER_ORIGIN` is the second.

import assert from "node:assert/strict";
import { range } from "../../src/lib/numbers.js";
import {
  answer,
  button,
  checkAccessibility,
  chooseFile,
  create,
  edit,
  open,
  region,
  save,
  sees,
  seesValue,
  submit,
  test,
} from "./browser.js";
import { ask, get, origin, put, setting } from "./cluster.js";

const other = setting("DTKV_OTHER_ORIGIN");

test("nothing is written to another cluster at the same address", async (page) => {
  const dialog = page.getByRole("dialog");
  let moved = /^$/;
  await page.route("**/v1/**", async (route) => {
    const { href, search } = new URL(route.request().url());
    if (search.includes("watch") || !moved.test(route.request().method())) return route.fallback();
    const headers = { ...route.request().headers(), origin: other };
    return route.fulfill({ response: await route.fetch({ url: href.replace(origin, other), headers }) });
  });
  await put("tunnel", "first");
  await open(page, "/keys/@config/tunnel");
  await edit(page, "mine");
  // The write is the first request to get there.
  moved = /PUT/;
  await create(page, "astray", "v");
  await sees(dialog, /leads to another cluster.*Nothing was changed/);
  assert.equal((await fetch(`${other}/v1/keyspaces/config/keys/astray`)).status, 404);
  await answer(page, "Cancel");
  await answer(page, "Discard");

  moved = /./;
  await sees(page.getByRole("alert"), "still shows the earlier one");
  await open(page, "/locks");
  await page.getByRole("searchbox", { name: "Filter" }).waitFor();
  await page.goBack();
  assert.equal(await page.getByLabel("New value").inputValue(), "mine");
  moved = /^$/;
  await page.getByText("another cluster").first().waitFor({ state: "detached" });
  await save(page);
  assert.equal(await get("tunnel"), "mine");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("an edit does not overwrite the next keyspace with its name", async (page) => {
  await ask("create config again");
  await put("app.db", "first");
  await open(page, "/keys/@config/app.db");
  await edit(page, "mine");
  await ask("create config again");
  await put("app.db", "second");
  await submit(page);
  await sees(region(page, "The other change"), "1−first1+second");
  assert.equal(await get("app.db"), "second");
});

test("links, titles, dialogs and files name their keyspace", async (page) => {
  await put("named.key", "v");
  for (const name of ["@Config", "config"]) {
    await open(page, `/keys/${name}/named.key`);
    await sees(page.getByRole("alert"), `"${name}" names no keyspace`);
    await checkAccessibility(page);
    await page.getByRole("link", { name: "#/keys/@config/named.key" }).click();
    await seesValue(page, "v");
  }
  assert.match(await page.title(), /^named.key · Keyspace config · /);
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
  assert.equal(download.suggestedFilename(), "config-named.key");
  await edit(page, "w");
  await button(page, "Review and save").click();
  await sees(page.getByRole("dialog"), "Keyspace config");
  await open(page, "/keys/@config/named");
  for (const name of ["New key", "Import", "Export", "Remove"]) {
    await button(page, name).click();
    await sees(page.getByRole("dialog"), "Keyspace config");
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
  }
});

test("two keyspaces can be compared, also across shards", async (page) => {
  for (const name of ["a", "a-b", "b", "c", "d", "e"]) {
    await put(`shop.${name}.x`, "v");
    const write = { method: "PUT", body: name === "d" ? "w" : "v" };
    assert.ok((await fetch(`${origin}/v1/keyspaces/staging/keys/shop.${name}.x?parents`, write)).ok);
  }
  await open(page, "/compare/@config/shop");
  await page.locator('option[value="@staging"]').last().waitFor({ state: "attached" });
  assert.equal(await page.getByLabel("Right keyspace or group").inputValue(), "@config");
  await page.getByLabel("Right keyspace or group").selectOption("@staging");
  await button(page, "Compare").click();
  await sees(region(page, "Differences"), /1 different, 0 only left, 0 only right, 5 same.*keyspace staging.*d.xvw/);
});

test("an import beyond the quota gets a warning in one step, and is refused in several", async (page) => {
  const dialog = page.getByRole("dialog");
  const file = (/** @type {number} */ keys) =>
    range(0, keys)
      .map((at) => `k${at}=${"v".repeat(100)}`)
      .join("\n");
  await open(page, "/keys/@config/much");
  await button(page, "Import").click();
  await chooseFile(page, "fits.env", file(100));
  await sees(dialog, "100 created");
  assert.doesNotMatch(await dialog.innerText(), /quota/);
  await page.getByLabel("In one step").uncheck();
  await chooseFile(page, "much.env", file(8000));
  await sees(dialog, /its quota is 65536.*This import adds about/);
  assert.ok(await button(dialog, "Import").isDisabled());
  await page.getByLabel("In one step").check();
  await sees(dialog, /needs about [\d.]+ MiB, but only .* of the quota of 64 KiB is free/);
  await answer(page, "Import anyway");
  await sees(dialog, "Imported: 8,000 created");
  await answer(page, "Close");

  await button(page, "Import").click();
  await page.getByLabel("Prune").check();
  await chooseFile(page, "little.env", "new=1");
  await sees(dialog, /1 created.*8,000 removed/);
  assert.doesNotMatch(await dialog.innerText(), /quota/);
  await answer(page, "Import and remove 8,000 keys");
  await sees(dialog, "Imported: 1 created");
});

test("an import in several steps shows what is left after its answer is lost", async (page) => {
  const dialog = page.getByRole("dialog");
  await open(page, "/keys/@config/lost");
  await button(page, "Import").click();
  await page.getByLabel("In one step").uncheck();
  await chooseFile(page, "a.env", "a=1");
  await page.route(/\/import\/(?!.*dry_run)/, (route) => route.abort());
  await answer(page, "Import");
  await sees(dialog, /A part may have been imported.*what is left after the last try/);
  assert.doesNotMatch(await dialog.innerText(), /Nothing is written/);
});
