// Nodes die while the console is open on a follower.

import assert from "node:assert/strict";
import { button, edit, open, openKey, region, save, sees, seesValue, test, treeItem } from "./browser.js";
import { ask, change, get, origin, put } from "./cluster.js";

test("an edit survives the leader, and the console survives all nodes", async (page) => {
  const picture = region(page, "Nodes and groups");
  await put("config", "before");
  await change("POST", "locks/job?hold=1h&owner=worker");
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

  await sees(page.getByRole("figure", { name: "Busiest groups" }), /g1 [\d.]+\/s/);

  /** @type {import("../../src/api/types.js").Status} */
  const { nodes, node_id } = await (await fetch(`${origin}/v1/status`)).json();
  await openKey(page, "config");
  await button(page, "Edit").waitFor();
  for (const { id, state } of nodes) if (id !== node_id && state === "up") await ask(`kill n${id}`);
  await sees(page.getByRole("alert"), /No quorum.*up to \d.* old/);
  await page.reload();
  await seesValue(page, "after");
  await treeItem(page, "job").waitFor();
  assert.equal(await page.getByRole("button", { name: /Edit|Remove|New key/, disabled: false }).count(), 0);
  await open(page, "/locks");
  await sees(region(page, "Locks"), "1 held");
  await sees(page.getByRole("alert"), "No quorum");
  await open(page, "/cluster");
  await fetch(`${origin}/v1/groups/1/keys/config?timeout=100ms`);
  await page
    .getByRole("figure", { name: "Failures" })
    .getByRole("img", { name: /Peak: .*[1-9]/ })
    .waitFor();

  await openKey(page, "config");
  await seesValue(page, "after");
  await ask("kill all");
  await sees(page.getByRole("alert"), "Cannot reach");
  await ask("restart all");
  await put("config", "restarted");
  await seesValue(page, "restarted");
  await page
    .getByText(/Cannot reach|No quorum/)
    .first()
    .waitFor({ state: "detached" });
  await button(page, "Edit").waitFor();
});
