// Neither stored HTML nor another site can act in the visitor's name.

/** @import { RequestListener } from "node:http" */
/** @import { AddressInfo } from "node:net" */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { FOREIGN_HOST } from "../chromium.js";
import { open, openKey, region, search, sees, seesValue, test, treeItem, uncheckedTest } from "./browser.js";
import { change, get, group, origin, put } from "./cluster.js";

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
  await change("PUT", `keys/html.owned?ttl=1h&owner=${encodeURIComponent(name)}`, "v");
  await open(page, `/locks/${group}`);
  await sees(page.getByRole("link"), name);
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
  const port = await serve((_, response) => response.setHeader("Content-Type", "text/html").end(html));
  for (const host of [FOREIGN_HOST, "127.0.0.1"]) {
    await page.goto(`http://${host}:${port}/`);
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
  // As with DNS rebinding, one origin first serves a page and then reaches the node, with unchanged headers.
  const port = await serve((incoming, response) => {
    const { url, method, headers } = incoming;
    if (url === "/") return response.end("foreign");
    incoming.pipe(request(`${KEYS}/rebound`, { method, headers }, (answer) => answer.pipe(response)));
  });
  await page.goto(`http://${FOREIGN_HOST}:${port}/`);
  for (const options of [{ method: "PUT", body: "x" }, { method: "GET" }]) {
    assert.match(
      await page.evaluate(async (options) => (await fetch("/key", options)).text(), options),
      /FOREIGN_ORIGIN/,
    );
  }
  assert.equal(await get("rebound"), undefined);
  await page.goto(`http://${FOREIGN_HOST}:${new URL(origin).port}/console/`);
  await sees(page.getByRole("main"), /refuses this address.*access.browser_hosts/);
});

/** Starts the foreign site, and returns its port. @param {RequestListener} listener */
async function serve(listener) {
  const server = createServer(listener).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return /** @type {AddressInfo} */ (server.address()).port;
}
