// Runs each test in a new profile of one Chromium, and checks what must hold on every page.

/** @import { Locator, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { test as nodeTest } from "node:test";
import { browser, tool } from "../chromium.js";
import { eventually, group, origin, WAIT_TIMEOUT_MS } from "./cluster.js";

let unfinished = 0;

/**
 * For pages other than the console.
 * @param {string} name
 * @param {(page: Page) => Promise<void>} run
 */
export function uncheckedTest(name, run) {
  unfinished++;
  nodeTest(name, async () => {
    // The certificates come from the test's own CA.
    const page = await browser.newPage({ ignoreHTTPSErrors: true, reducedMotion: "reduce" });
    page.setDefaultTimeout(WAIT_TIMEOUT_MS);
    try {
      await run(page);
    } catch (error) {
      console.error(`${name}: ${page.url()} shows\n${(await page.innerText("body")).slice(0, 2000)}`);
      throw error;
    } finally {
      await (--unfinished > 0 ? page : browser).close();
    }
  });
}

/** @param {string} name @param {(page: Page) => Promise<void>} run */
export function test(name, run) {
  uncheckedTest(name, async (page) => {
    /** @type {string[]} */
    const faults = [];
    page.on("pageerror", (error) => faults.push(String(error.stack)));
    page.on(
      "console",
      (message) => /Content.Security.Policy|Trusted/i.test(message.text()) && faults.push(message.text()),
    );
    page.on("request", (request) => new URL(request.url()).origin === origin || faults.push(request.url()));
    await run(page).finally(() => assert.deepEqual(faults, []));
    assert.deepEqual(await page.context().cookies(), []);
    assert.equal(await page.evaluate(() => localStorage.length), 0);
  });
}

/** @param {Page} page @param {string} route */
export const open = (page, route) => page.goto(`${origin}/console/#${route}`);

/** @param {Page} page @param {string} key Percent-encoded. */
export const openKey = (page, key) => open(page, `/keys/${group}/${key}`);

/** @param {Page | Locator} place @param {string} name */
export const button = (place, name) => place.getByRole("button", { name, exact: true });

/** @param {Page} page @param {string} name */
export const region = (page, name) => page.getByRole("region", { name, exact: true });

/** @param {Page} page @param {string} name */
export const treeItem = (page, name) => page.getByRole("treeitem", { name, exact: true });

/**
 * Waits until an element contains a text.
 * @param {Locator} place
 * @param {string | RegExp} text
 */
export const sees = (place, text) => place.filter({ hasText: text }).first().waitFor();

/**
 * Reads a style or a size. An element that a redraw has just replaced has none, so its successor is read.
 * @param {Locator} place
 * @param {(element: Element) => string | number | undefined} read
 */
export const rendered = (place, read) =>
  eventually(async () => {
    const value = await place.evaluate(read);
    assert.ok(value, "the element is not rendered");
    return value;
  });

/** @param {Page} page @param {string | RegExp} text */
export const seesValue = (page, text) => sees(region(page, "Value"), text);

/** @param {Page} page @param {string} text */
export async function search(page, text) {
  await page.getByRole("searchbox").fill(text);
  await page.keyboard.press("Enter");
}

/** @param {Page} page @param {string} text */
export async function edit(page, text) {
  await button(page, "Edit").click();
  await page.getByLabel("New value").fill(text);
}

/** @param {Page} page */
export async function save(page, label = "Save") {
  await submit(page, label);
  await sees(page.getByRole("status"), "Saved");
}

/** Tries to save. @param {Page} page */
export async function submit(page, label = "Save") {
  await button(page, "Review and save").click();
  await answer(page, label);
}

/** Presses a button of the topmost dialog. @param {Page} page @param {string} label */
export const answer = (page, label) => button(page.getByRole("dialog").last(), label).click();

/** @param {Page} page @param {string} name @param {Buffer | string} content */
export const chooseFile = (page, name, content) =>
  page
    .getByLabel("File", { exact: true })
    .setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from(content) });

/** Fills in the dialog for a new key, and tries to create it. @param {Page} page @param {string} key @param {string} value */
export async function create(page, key, value) {
  await button(page, "New key").click();
  await page.getByLabel("Key", { exact: true }).fill(key);
  await page.getByRole("dialog").getByRole("textbox", { name: "Value" }).fill(value);
  await answer(page, "Create");
}

/** @param {Page} page */
export async function checkAccessibility(page) {
  await page.evaluate(tool("axe-core").source);
  /** @type {import("axe-core").AxeResults} */
  const { violations } = await page.evaluate(
    'axe.run({ rules: { "label-content-name-mismatch": { enabled: true } } })',
  );
  assert.deepEqual(
    violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`),
    [],
  );
}
