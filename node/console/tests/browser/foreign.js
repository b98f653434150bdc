// Neither stored HTML nor another site can act in the visitor's name.

/** @import { AddressInfo } from "node:net" */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { FOREIGN_HOST, openKey, region, search, sees, seesValue, test, treeItem, uncheckedTest } from "./browser.js";
import { get, group, origin, put } from "./cluster.js";

const HTML = '<!doctype html><b id="injected">bold</b><script>document.title = "ran"</script>';
const KEYS = `${origin}/v1/groups/${group}/keys`;

test("HTML in keys and values stays text", async (page) => {
  const name = "<b/id=injected>bold</b>";
  await put(`html.${encodeURIComponent(name)}`, HTML);
  await openKey(page, "");
  await treeItem(page, "html").click();
  await sees(region(page, "Children"), name + HTML);
  await treeItem(page, name).click();
  await seesValue(page, HTML);
  await search(page, "<b/");
  await sees(page.getByLabel("Matches"), name);
  assert.equal(await page.locator("#injected").count(), 0);
});

uncheckedTest("the URL of a value is never a page", async (page) => {
  await put("page.html", HTML);
  await page.goto(`${KEYS}/page.html`).then(
    () => sees(page.locator("body"), HTML),
    (error) => assert.match(error.message, /Download is starting/),
  );
  assert.equal(await page.locator("#injected").count(), 0);
});

uncheckedTest("a foreign page cannot write", async (page) => {
  const target = `${KEYS}/forged`;
  const html = `<form method="post" enctype="text/plain" action="${target}"><button name="a">Send</button></form>`;
  const server = createServer((_, response) => response.setHeader("Content-Type", "text/html").end(html));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  for (const host of [FOREIGN_HOST, "127.0.0.1"]) {
    await page.goto(`http://${host}:${/** @type {AddressInfo} */ (server.address()).port}/`);
    await page.evaluate(async (url) => {
      await Promise.allSettled([
        fetch(url, { method: "POST", mode: "no-cors", body: "x" }),
        fetch(url, { method: "PUT", body: "x" }),
      ]);
    }, target);
    const answer = page.waitForResponse((response) => response.request().isNavigationRequest());
    await page.getByRole("button").click();
    assert.equal((await answer).status(), 403);
    await page.waitForURL(target);
  }
  assert.equal(await get("forged"), undefined);
});

uncheckedTest("nor can a page whose own name leads to the node", async (page) => {
  const target = new URL(`${KEYS}/rebound`);
  target.hostname = FOREIGN_HOST;
  // As after DNS rebinding: the page came from elsewhere, and now shares its origin with the node.
  await page.route(`${target.origin}/`, (route) => route.fulfill({ contentType: "text/html", body: "foreign" }));
  await page.goto(target.origin);
  for (const options of [{ method: "PUT", body: "x" }, { method: "GET" }]) {
    const problem = await page.evaluate(async ({ url, options }) => (await fetch(url, options)).json(), {
      url: target.href,
      options,
    });
    assert.equal(problem.code, "FOREIGN_ORIGIN");
  }
  assert.equal(await get("rebound"), undefined);
});
