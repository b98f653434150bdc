// A directory of 1,000,000 keys.

import assert from "node:assert/strict";
import { range } from "../../src/lib/numbers.js";
import { button, open, openKey, search, sees, test, treeItem } from "./browser.js";
import { change, putAll } from "./cluster.js";

/** @param {number} number */
const keyOf = (number) => `big.k${String(number).padStart(6, "0")}`;

await Promise.all(
  range(0, 8).map(async (writer) => {
    for (let first = 1000 * writer; first < 1_000_000; first += 8000) {
      await putAll(range(first, first + 1000).map(keyOf));
    }
  }),
);

test("the keyboard, the scrollbar and a link reach any key", async (page) => {
  const tree = page.getByRole("tree");
  await openKey(page, "");
  await treeItem(page, "big").click();
  await treeItem(page, "k000000").waitFor();
  await tree.press("End");
  await treeItem(page, "k999999").waitFor();
  await tree.evaluate((element) => element.scrollTo(0, (element.scrollHeight - element.clientHeight) / 2));
  await treeItem(page, "k500000").hover();
  await page.mouse.wheel(0, 28 * 400);
  assert.equal(await treeItem(page, "k500400").getAttribute("aria-posinset"), "500401");
  await tree.evaluate((element) => element.scrollTo(0, element.scrollHeight));
  await treeItem(page, "k999999").click();
  assert.ok((await page.getByRole("treeitem").count()) < 100);
  await openKey(page, "big.k765432");
  await page.getByRole("treeitem", { name: "k765432", selected: true }).waitFor();
});

test("a search shows its progress, stops and continues; a removal counts all keys", async (page) => {
  const status = page.getByRole("status");
  await openKey(page, "big");
  await page.getByPlaceholder("Search below big").waitFor();
  await search(page, "9999");
  await sees(status, /Stopped: 200 matches in [\d,]+ of 1,000,000/);
  // Holds the next page back, so that the search is still running on the fastest machine.
  await page.route(/search=9999/, () => {}, { times: 1 });
  await Promise.all([page.waitForRequest(/search=9999/), button(page, "Continue").click()]);
  await page.getByRole("progressbar").waitFor();
  await Promise.all([page.waitForEvent("requestfailed"), button(page, "Stop").click()]);
  await button(page, "Continue").click();
  await sees(status, "280 matches in 1,000,000 keys");
  await button(page, "Remove").click();
  await sees(page.getByRole("dialog"), "the 1,000,000 keys below it");
});

test("a filter finds keys and owners beyond the 10,000 that Locks reads", async (page) => {
  for (let first = 0; first <= 10_000; first += 100) {
    const puts = range(first, first + 100).map((at) => ({
      op: "put",
      key: `a.${at}`,
      value: "v",
      ttl: "1h",
      parents: true,
    }));
    await change("POST", "txn", `{"then": ${JSON.stringify(puts)}}`);
  }
  const { owner } = await change("PUT", "keys/a.last?ttl=1h&owner=late", "v");
  for (const text of ["a.last", owner]) {
    await open(page, "/locks");
    await sees(page.getByRole("alert"), "It ends after 10,000 keys");
    await search(page, text);
    await page.getByRole("link", { name: "a.last" }).waitFor();
  }
});
