// Every action that the console begins shows its result, wherever the user has navigated meanwhile.

/** @import { Page, Route } from "playwright-core" */
import assert from "node:assert/strict";
import {
  answer,
  button,
  checkAccessibility,
  chooseFile,
  create,
  edit,
  open,
  openKey,
  region,
  save,
  sees,
  seesValue,
  submit,
  test,
  treeItem,
} from "./browser.js";
import { change, get, group, put } from "./cluster.js";

/**
 * Does something, and holds back the request that it causes, as a store without a quorum would.
 * @param {Page} page
 * @param {() => Promise<unknown>} act
 * @param {RegExp} [target] Matches the method and the URL.
 */
async function held(page, act, target = /^(PUT|POST|DELETE) (?!.*dry_run)/) {
  /** @type {Promise<Route>} */
  const caught = new Promise((resolve) => {
    let isCaught = false;
    page.route("**/v1/groups/**", (route) => {
      if (isCaught || !target.test(`${route.request().method()} ${route.request().url()}`)) return route.fallback();
      isCaught = true;
      return resolve(route);
    });
  });
  await act();
  return caught;
}

/** @param {Page} page @param {string | RegExp} text */
const seesOutcome = (page, text) => sees(page.locator(".outcomes"), text);

/** @param {Page} page */
async function leave(page) {
  await open(page, "/cluster");
  await region(page, "Nodes").waitFor();
}

test("a save stays with its draft", async (page) => {
  await put("slow", "original");
  await put("other", "neighbour");
  await openKey(page, "slow");
  await edit(page, "mine");
  const write = await held(page, () => submit(page));
  await treeItem(page, "other").click();
  await seesValue(page, "neighbour");
  await seesOutcome(page, `Saving slow in group ${group}…`);
  await treeItem(page, "slow").click();
  await button(page, "Saving…").waitFor();
  assert.deepEqual(
    [await button(page, "Cancel").isEnabled(), await page.getByLabel("New value").isEditable()],
    [false, false],
  );
  await write.continue();
  await seesValue(page, "mine");
  await seesOutcome(page, "Saved slow");
  await checkAccessibility(page);
  await button(page, "Dismiss").click();
  assert.equal(await page.locator(".outcomes").innerText(), "");
});

test("a save that fails behind the user's back is reported, and keeps its text", async (page) => {
  await put("late", "original");
  await openKey(page, "late");
  await edit(page, "mine");
  const write = await held(page, () => submit(page));
  await leave(page);
  await put("late", "theirs");
  await write.continue();
  await seesOutcome(page, /Saving late .* error.*Nothing was changed/);
  await page.getByRole("link", { name: "late in group" }).click();
  await sees(region(page, "The other change"), "+theirs");
  await save(page, "Overwrite");
  assert.deepEqual([await get("late"), await page.locator(".outcomes").innerText()], ["mine", ""]);
});

test("text with an unknown outcome is never called unsaved", async (page) => {
  await put("doubt", "original");
  await openKey(page, "doubt");
  await edit(page, "mine");
  const write = await held(page, () => submit(page));
  // An error of a proxy says nothing about the write.
  await write.fulfill({ status: 408 });
  await sees(page.getByRole("alert"), "outcome is unknown");
  await button(page, "Cancel").click();
  await sees(page.getByRole("dialog"), "may have stored your text");
  await answer(page, "Keep editing");
  await put("doubt", "mine");
  await sees(page.getByRole("status"), "Saved");
});

test("a new key comes back to its dialog only if it was not created", async (page) => {
  const name = page.getByLabel("Key", { exact: true });
  await put("exists", "original");
  for (const [key, outcome, left] of /** @type {const} */ ([
    ["fresh", "Created fresh", ""],
    ["exists", "already exists", "exists"],
  ])) {
    await openKey(page, "");
    const write = await held(page, () => create(page, key, "mine"));
    assert.ok(!(await name.isEditable()));
    await leave(page);
    await write.continue();
    await seesOutcome(page, outcome);
    await openKey(page, "");
    await button(page, "New key").click();
    assert.equal(await name.inputValue(), left);
    await leave(page);
  }
});

test("a removal, an undo, a release and an export report to any page", async (page) => {
  /** @param {string} opener @param {string} yes @param {string | RegExp} outcome @param {RegExp} [target] */
  async function check(opener, yes, outcome, target) {
    await button(page, opener).click();
    await sees(page.getByRole("dialog"), `Group ${group}`);
    const request = await held(page, () => answer(page, yes), target);
    await leave(page);
    await request.continue();
    await seesOutcome(page, outcome);
  }
  await put("each.value", "original");
  await put("each.binary", new Uint8Array([255]));
  await change("POST", "locks/job?hold=1h&owner=stuck");
  await openKey(page, "each.value");
  await edit(page, "mine");
  await save(page);
  await check("Undo save", "Undo", "Undid the save of each.value");
  await openKey(page, "job");
  await check("Release", "Release", "Released job");
  await openKey(page, "each");
  await Promise.all([
    page.waitForEvent("download"),
    check("Export", "Download", /Exported each .* lacks 1 key/, /export/),
  ]);
  await openKey(page, "each");
  await check("Remove", "Remove", "Removed each");
});

test("an import asks before a reload, and reports to the next page", async (page) => {
  /** @param {string} key */
  async function begin(key) {
    await openKey(page, key);
    await button(page, "Import").click();
    await chooseFile(page, "a.json", '{"a": 1}');
    return held(page, () => answer(page, "Import"));
  }
  const first = await begin("left");
  await leave(page);
  await first.continue();
  await seesOutcome(page, /Imported into left .* 1 created/);

  await begin("cut");
  /** @type {string[]} */
  const questions = [];
  page.on("dialog", (question) => questions.push(question.type()) && question.accept());
  await page.reload();
  await seesOutcome(page, /Importing into cut .* under way.*All of it may have been imported, or nothing/);
  await page.reload();
  await sees(region(page, "Chosen key"), "does not exist");
  assert.deepEqual([questions, await page.locator(".outcomes").innerText()], [["beforeunload"], ""]);
});
