// The console, `fetch` and `EventSource` behind nginx. `DTKV_BARE_ORIGIN` is an nginx that replaces the header Host.

import assert from "node:assert/strict";
import { edit, openKey, save, test, uncheckedTest } from "./browser.js";
import { ask, change, eventually, get, group, origin, put, setting } from "./cluster.js";

const KEYS = ["Cls$1", "a/b", "user:0001", "张三"].map((name) => `w.${name}`);
const directory = `${origin}/v1/groups/${group}/keys/w`;

uncheckedTest("the console works below a path, and behind a bare proxy_pass", async (page) => {
  await put("config", "before");
  await openKey(page, "config");
  const view = page.url().slice(origin.length);
  for (const base of [`${origin}/dtkv`, setting("DTKV_BARE_ORIGIN")]) {
    await page.goto(base + view);
    await edit(page, base);
    await save(page);
    assert.equal(await get("config"), base);
  }
});

test("fetch follows pages, and an EventSource outlasts the quorum and all nodes", async (page) => {
  const { index } = await change("PUT", "keys/w?dir");
  const watch = `${directory}?watch&from=${index + 1}&timeout=1s`;
  await page.goto(`${origin}/console/`);
  const [inNode, inChromium] = [follow(watch), await page.evaluateHandle(follow, watch)];
  /** @param {(seen: {keys: string[], errors: string[], ends: number}) => void} check */
  const both = (check) =>
    eventually(async () => {
      check(inNode);
      check(await inChromium.evaluate(({ keys, errors, ends }) => ({ keys, errors, ends })));
    });
  try {
    for (const key of KEYS) await put(encodeURIComponent(key), "v");
    let after = "";
    for (const key of KEYS) {
      const query = new URLSearchParams({ after, limit: "1", format: "json" });
      const { nodes, next } = await (await fetch(`${directory}?${query}`)).json();
      assert.equal(nodes[0].key, key);
      after = next;
    }
    assert.equal(after, undefined);
    await both(({ keys }) => assert.deepEqual(keys, KEYS));

    await ask("kill n2");
    await ask("kill n3");
    // The first one may only be the end of the open stream.
    await both(({ errors }) => assert.ok(errors.length >= 2));
    await ask("kill all");
    // Two more ends of streams include one that only nginx can have made.
    const before = Math.max(inNode.ends, await inChromium.evaluate(({ ends }) => ends));
    await both(({ ends }) => assert.ok(ends >= before + 2));
    await ask("restart all");
    await put("w.later", "v");
    await both(({ keys }) => assert.deepEqual(keys, [...KEYS, "w.later"]));
  } finally {
    inNode.source.close();
  }
});

/** Collects the keys of all events, and the errors that nodes have sent. @param {string} url */
function follow(url) {
  /** @type {{source: EventSource, keys: string[], errors: string[], ends: number}} */
  const seen = { source: new EventSource(url), keys: [], errors: [], ends: 0 };
  seen.source.onmessage = ({ data }) => seen.keys.push(JSON.parse(data).key);
  seen.source.onerror = (event) => ("data" in event ? seen.errors.push(String(event.data)) : seen.ends++);
  return seen;
}
