// Searching in values, and comparing two directories.

import assert from "node:assert/strict";
import { range } from "../../src/lib/numbers.js";
import { button, checkAccessibility, open, openKey, region, search, sees, seesValue, test } from "./browser.js";
import { change, group, put, putAll } from "./cluster.js";

test("a search in values shows each match in its surroundings, but no secret", async (page) => {
  const matches = page.getByLabel("Matches");
  await put("app.url", `${"x".repeat(9000)} at Größe.DB (1) <b>`);
  await put("app.db.password", "hunter2 größe.db (1)");
  await put("app.db.settings", "token=hunter2\nhost=größe.db (1)");
  await put("app.binary", Buffer.concat([Buffer.from([255]), Buffer.from("größe.db (1)")]));
  await put("app.other", "größe-db (1)");
  await put("outside", "größe.db (1)");
  await openKey(page, "app");
  await page.getByPlaceholder("Search below app").waitFor();
  await page.getByLabel("Search in").selectOption("Values");
  await search(page, "GRÖßE.db (1)");
  await sees(page.getByRole("status"), /^4 matches in the values .* of 6 keys below app/);
  await sees(
    matches,
    /binaryin a binary value.*passwordin a secret.*settings.*host=größe.*url…x+ at Größe.DB \(1\) <b>/s,
  );
  assert.doesNotMatch(await matches.innerText(), /hunter/);
  await checkAccessibility(page);
  await matches.getByRole("link", { name: /^url/ }).click();
  await page.reload();
  await seesValue(page, "Größe");
  assert.equal(await page.getByRole("searchbox").inputValue(), "GRÖßE.db (1)");
  await button(page, "Search whole group").click();
  await sees(page.getByRole("status"), /^5 matches/);
  await page.getByLabel("Search in").selectOption("Keys");
  await sees(page.getByRole("status"), /^0 matches in \d+ keys/);
});

test("a comparison shows what differs, across pages, and leaves out what is temporary", async (page) => {
  const differences = region(page, "Differences");
  // The pages of the left side end at other keys than those of the right side.
  const same = range(0, 1010).map((at) => `same.${at}`);
  await putAll([...same, "a.x", "a-b", "kind", "only.deep"].map((key) => `old.${key}`));
  await putAll([...same, "a-b", "kind.below", ...range(0, 5).map((at) => `more${at}`)].map((key) => `new.${key}`));
  await put("old.text", '{"pool":5,"token":"hunter2"}');
  await put("new.text", '{"pool":50,"token":"hunter2"}');
  await change("PUT", "keys/new.empty?dir");
  await change("PUT", "keys/new.presence?ttl=1h", "up");
  await change("POST", "locks/old.job?hold=1h");
  await openKey(page, "old");
  await region(page, "Chosen key").getByRole("link", { name: "Compare" }).click();
  await page.getByLabel("Right directory").fill("nwe");
  await button(page, "Compare").click();
  await sees(page.getByRole("alert"), "There is no directory nwe");
  await page.getByLabel("Right directory").fill("new");
  await button(page, "Compare").click();
  await sees(differences, /2 different, 2 only left, 7 only right, 1,011 same.*Left out: 2 temporary/);
  await sees(differences, "only lefta.xvonly rightemptydirectorydifferentkindvdirectory");
  await button(differences, "text").click();
  await sees(region(page, "text"), /"pool": 5,.*"pool": 50,/);
  assert.doesNotMatch(await page.content(), /hunter/);
  await checkAccessibility(page);

  await open(page, `/compare/${group}/old.same?with=${group}/new.same`);
  await sees(differences, "have the same keys and values");
  await open(page, `/compare/${group}/old.same?with=${group}/old.only`);
  await sees(differences, "Stopped before the end: 0 different, 200 only left");
  await button(page, "Continue").click();
  await sees(differences, "400 only left");
  await page.setViewportSize({ width: 360, height: 700 });
  assert.ok(
    await page
      .locator("html, main, .changes")
      .evaluateAll((all) => all.every((box) => box.scrollWidth <= box.clientWidth)),
  );
});

test("a search and a comparison pause after 16 MiB", async (page) => {
  for (const at of range(10, 28)) await put(`large.${at}`, (at === 27 ? "needle" : "").padEnd(2 ** 20, "x"));
  await open(page, `/keys/${group}?search=needle&below=large&within=values`);
  await sees(page.getByRole("status"), /^Stopped: 0 matches in the values \(16 MiB\) of 16 of 18/);
  await button(page, "Continue").click();
  await sees(page.getByRole("status"), /^1 match /);
  await open(page, `/compare/${group}/large?with=${group}/large`);
  await sees(page.getByRole("status"), /^Stopped before the end: .* 8 same/);
  await change("DELETE", "keys/large?recursive");
});
