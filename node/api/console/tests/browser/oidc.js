// The console behind oauth2-proxy, which signs people in with Keycloak and renews their tokens every two seconds.

/** @import { Page } from "playwright-core" */
import assert from "node:assert/strict";
import { button, edit, open, region, save, sees, seesValue, uncheckedTest } from "./browser.js";
import { eventually, origin, setting } from "./cluster.js";

/** @param {Page} page @param {string} user */
async function signIn(page, user) {
  await open(page, "/cluster");
  await page.locator("#username").fill(user);
  await page.locator("#password").fill(setting("DTKV_PASSWORD"));
  await page.locator("#kc-login").click();
  await page.waitForURL(`${origin}/console/**`);
}

/** When the token expires that the page's next poll carries. @param {Page} page */
async function nextExpiry(page) {
  const response = await page.waitForResponse("**/v1/whoami");
  return (await response.json()).expires_ms;
}

uncheckedTest("a person edits without pasting a token, across its renewal, until the session ends", async (page) => {
  await signIn(page, "ann");
  await sees(page.getByRole("banner"), "user:corp/ann@example.com");
  assert.equal(await page.getByRole("link", { name: "Sign in" }).count(), 0);
  await open(page, "/keys/@config/color");
  await seesValue(page, "green");
  await edit(page, "blue");
  const editor = await page.getByLabel("New value").elementHandle();
  const first = await nextExpiry(page);
  await eventually(async () => assert.ok((await nextExpiry(page)) > first));
  await nextExpiry(page);
  assert.ok(await editor?.evaluate((element) => element.isConnected), "the renewal has replaced the editor");
  await save(page);
  await seesValue(page, "blue");
  await button(page, "History").click();
  await sees(region(page, "History").locator(".identity"), "user:corp/ann@example.com");
  assert.equal(await page.evaluate(() => sessionStorage.getItem("dtkv-token")), null);

  await eventually(async () => {
    // A renewal that is under way would set the cookie again.
    await page.context().clearCookies({ name: /^_oauth2_proxy/ });
    assert.equal((await page.waitForResponse("**/v1/whoami")).status(), 401);
  });
  await sees(page.getByRole("alert"), "Your session has ended");
  await page.reload();
  await sees(page.getByRole("banner"), "user:corp/ann@example.com");
});

uncheckedTest("a person whom no rule names learns why", async (page) => {
  await signIn(page, "bob");
  await sees(page.getByRole("alert"), "user:corp/bob@example.com may not use this cluster");
  await button(page, "Sign in").waitFor();
});
