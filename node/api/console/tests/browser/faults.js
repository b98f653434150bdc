// Nodes die while the console is open on a follower.

import assert from "node:assert/strict";
import { edit, open, openKey, region, save, sees, seesValue, test } from "./browser.js";
import { ask, get, put } from "./cluster.js";

test("an edit survives the leader, and the console survives all nodes", async (page) => {
  const picture = region(page, "Nodes and groups");
  await put("config", "before");
  await open(page, "/cluster");
  await sees(region(page, "Health"), "healthy");
  await picture.getByRole("img", { name: "leader" }).waitFor();
  await sees(page.getByRole("figure", { name: "Memory" }).locator("strong"), /\d MiB/);

  await openKey(page, "config");
  await edit(page, "during");
  await ask("kill leader");
  await save(page);
  assert.equal(await get("config"), "during");
  await put("config", "after");
  await seesValue(page, "after");

  await open(page, "/cluster");
  await picture.getByRole("img", { name: "away" }).waitFor();
  await region(page, "Health")
    .getByRole("img", { name: /warning|error/ })
    .first()
    .waitFor();

  await openKey(page, "config");
  await ask("kill all");
  await sees(page.getByRole("alert"), "Cannot reach");
  await ask("restart all");
  await put("config", "restarted");
  await seesValue(page, "restarted");
  await page.getByText("Cannot reach").waitFor({ state: "detached" });
});
