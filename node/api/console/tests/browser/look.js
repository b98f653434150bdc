// Looking at the cluster, keys and locks.

import assert from "node:assert/strict";
import { largeStatus } from "../large-status.js";
import {
  button,
  checkAccessibility,
  open,
  openKey,
  region,
  search,
  sees,
  seesValue,
  test,
  treeItem,
} from "./browser.js";
import { change, eventually, group, origin, put, putAll } from "./cluster.js";

test("the tree and a value follow other clients", async (page) => {
  await put("user.alice", "hello");
  await openKey(page, "");
  await treeItem(page, "user").click();
  await treeItem(page, "alice").click();
  await seesValue(page, "hello");
  assert.equal(await page.locator("textarea").count(), 0);
  const { index } = await put("user.alice", "bye");
  await put("user.bob", "online");
  await seesValue(page, "bye");
  await sees(page.getByRole("definition"), new RegExp(`^${index}$`));
  await treeItem(page, "bob").waitFor();
  await change("DELETE", "keys/user.alice");
  await sees(region(page, "Chosen key"), "does not exist");
});

test("a tab has one watch, and none while it is hidden", async (page) => {
  const watches = new Set();
  page.on("request", (request) => request.url().includes("?watch") && watches.add(request.url()));
  page.on("requestfailed", (request) => watches.delete(request.url()));
  for (const key of ["first", "second"]) {
    await openKey(page, key);
    await eventually(async () =>
      assert.deepEqual(
        [...watches].map((url) => url.includes(key)),
        [true],
      ),
    );
  }
  // A headless browser never hides a tab by itself.
  await page.evaluate(() => {
    Object.defineProperty(document, "hidden", { value: true });
    document.dispatchEvent(new Event("visibilitychange"));
  });
  await eventually(async () => assert.equal(watches.size, 0));
});

test("a value is JSON, text or hex, up to 1 MiB", async (page) => {
  await put("json", '{"id":18446744073709551615}');
  await openKey(page, "json");
  await seesValue(page, '"id": 18446744073709551615');
  await button(page, "Text").click();
  await seesValue(page, '{"id":18446744073709551615}');
  await put("json", "the end".padStart(2 ** 20, "x"));
  await seesValue(page, "the end");
  await button(page, "Hex").click();
  await seesValue(page, "78 78");
  await region(page, "Value").press("End");
  await seesValue(page, /ffff0 .* 65 6e 64/);
});

test("the keyboard reaches the tree, the search and the editor", async (page) => {
  const press = async (/** @type {string[]} */ ...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await putAll(["a.db.Primary-Url", "a.db.user", "other.primary-url"]);
  await openKey(page, "");
  await treeItem(page, "a").waitFor();
  await press("/", "Tab", "Home", "Enter");
  await treeItem(page, "db").waitFor();
  await press("ArrowDown", "ArrowRight");
  await treeItem(page, "user").and(page.locator('[aria-level="3"][aria-posinset="2"][aria-setsize="2"]')).waitFor();
  await press("ArrowLeft");
  await page.getByRole("treeitem", { name: "db", expanded: false }).waitFor();
  await page.getByPlaceholder("Search below a").waitFor();
  await press("/", ..."ry-u", "Enter");
  await sees(page.getByRole("status"), "1 match in 3 keys below a");
  await press("ArrowDown", "Enter");
  await seesValue(page, "v");
  await button(page, "Edit").press("Enter");
  await press("k", "Control+Enter", "Enter");
  await seesValue(page, "kv");
  await button(page, "Edit").and(page.locator(":focus")).waitFor();
  await press("/", "Escape");
  await page.getByRole("treeitem", { name: "Primary-Url", selected: true }).waitFor();
});

test("locks show their holder and queue, temporary nodes their owner and time", async (page) => {
  const holder = await change("POST", "locks/backup?hold=1h&owner=first");
  const waiter = change("POST", "locks/backup?hold=1h&wait=5m&owner=second");
  const { owner } = await change("PUT", "keys/presence?ttl=1h", "up");
  await open(page, `/locks/${group}`);
  const rows = page.getByRole("row");
  await sees(rows, new RegExp(`backup"first".*holds${holder.fencing_token}`));
  await sees(rows, /waits, #1\d+[sm]/);
  const heldSince = () => rows.filter({ hasText: "holds" }).locator("[data-since]").getAttribute("data-since");
  const since = await heldSince();
  await change("POST", "locks/backup?hold=9h&owner=first");
  await sees(rows, /8h 5\dm/);
  assert.equal(await heldSince(), since);
  await search(page, "SECOND");
  await sees(region(page, "Temporary nodes"), "match the filter");
  await page.getByRole("link", { name: "second" }).click();
  await change("DELETE", "locks/backup?owner=first");
  await page.waitForURL(new RegExp(`search=${(await waiter).owner}$`));
  await sees(rows, /second.*holds/);
  await search(page, "presence");
  await sees(region(page, "Locks"), "No locks");
  await page.getByRole("link", { name: "presence" }).click();
  await sees(page.getByRole("definition"), owner);
  await change("PATCH", "keys/presence?ttl=5h");
  await sees(page.getByRole("definition"), /4h 5\dm/);
});

test("a search finds the whole name of a sibling, and slashes get a hint", async (page) => {
  await putAll(["config.prod.flags", "config.prod.log_level", "config.prod.old_log_level"]);
  await openKey(page, "config/prod/flags");
  await page.getByRole("link", { name: "config.prod.flags" }).click();
  await seesValue(page, "v");
  await search(page, "config/prod/log_level");
  await page.getByRole("link", { name: "config.prod.log_level" }).click();
  await sees(page.getByRole("status"), "1 match in 3 keys below config.prod");
});

test("the console has one compressed script and style sheet, which a reload does not fetch again", async (page) => {
  const files = () =>
    page.evaluate(() =>
      performance
        .getEntriesByType("resource")
        .filter(({ name }) => /\.(js|css)$/.test(name))
        .map((file) => file.toJSON()),
    );
  await open(page, "/cluster");
  assert.deepEqual(
    (await files()).map((file) => file.encodedBodySize < file.decodedBodySize / 2),
    [true, true],
  );
  await page.reload();
  assert.deepEqual(
    (await files()).map((file) => file.transferSize < 1000),
    [true, true],
  );
});

test("a read that is being repeated says so once", async (page) => {
  const json = { status: 503, code: "GROUP_NOT_READY", detail: "the group has no leader; try again" };
  await page.route("**/v1/groups/**", (route) =>
    route.fulfill({ status: 503, contentType: "application/problem+json", json }),
  );
  await openKey(page, "any");
  await sees(page.getByRole("alert"), "The group has no leader. Trying again…");
  await open(page, `/locks/${group}`);
  await sees(page.getByRole("alert"), "No replica answers for 1 group");
  await sees(region(page, "Locks"), /^LocksNo locks were found, but there may be some.$/);
});

test("every page names the cluster, is accessible, and is no wider than a phone", async (page) => {
  const key = `wide.${"k".repeat(300)}`;
  await change("PUT", `keys/${key}?parents&ttl=1h`, "v".repeat(3000));
  await page.setViewportSize({ width: 360, height: 700 });
  const { cluster_id } = await (await fetch(`${origin}/v1/status`)).json();
  const views = {
    Groups: "/cluster",
    Value: `/keys/${group}/${key}`,
    Children: `/keys/${group}/wide`,
    Locks: `/locks/${group}`,
    Differences: `/compare/${group}/wide?with=${group}/wide`,
  };
  for (const [name, route] of Object.entries(views)) {
    await open(page, route);
    await region(page, name).waitFor();
    const boxes = page.locator("html, main, .pane, .card, [role=tree]");
    const tooWide = await boxes.evaluateAll((all) => all.filter((box) => box.scrollWidth > box.clientWidth).length);
    assert.equal(tooWide, 0, route);
    await sees(page.getByRole("banner"), `Cluster ${cluster_id.slice(0, 8)}`);
    await checkAccessibility(page);
  }
});

test("one lagging replica can be found among 30 nodes and 5,000 groups", async (page) => {
  await page.route("**/v1/status", (route) => route.fulfill({ json: largeStatus() }));
  await open(page, "/cluster");
  for (const name of ["Groups 4201 to 4400", "Groups 4321 to 4330", "Group 4321"]) {
    await page.getByLabel(`${name}: degraded`).click();
  }
  await sees(region(page, "Groups"), "n3 (9,000 entries behind)");
  await openKey(page, "");
  await button(page, `Group ${group}`).click();
  await page.getByLabel("Name or number").fill("4321");
  await page.getByRole("link", { name: "Group 4321" }).click();
  await page.waitForURL(/keys\/4321$/);
});
