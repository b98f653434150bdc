import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOfText } from "../../src/lib/key.js";
import { actingFor } from "../../src/lib/rights.js";
import { matching, ownerName } from "../../src/locks/owners.js";

const owner = "5e1f0c7a92b48d36a4c07be19f3d2adb";

test("an owner is named by its label, in which typed text cannot pass for an identity", () => {
  const labels = [
    undefined,
    { host: "h" },
    { name: "a\u202eb", host: "h" },
    { identity: "token:a" },
    { name: 'x" as \u201d' },
  ];
  assert.deepEqual(
    labels.map((owner_label) => ownerName({ owner, owner_label })),
    [owner, 'on "h"', '"a\\u{202e}b" on "h"', "as token:a", '"x\\" as \\u{201d}"'],
  );
});

test("a filter compares keys, labels and ids, and keeps queues whole", () => {
  /** @type {Parameters<typeof matching>[0]} */
  const entries = [
    { space: 1, kind: "lock_entry", key: `job.${owner}`, owner, owner_label: { host: "Büro" } },
    { space: 1, kind: "lock_entry", key: "job.0", owner: "0" },
    { space: 1, kind: "value", key: "db", owner: "0" },
  ];
  for (const text of [keyOfText("büro"), owner, "job"]) assert.deepEqual(matching(entries, text), entries.slice(0, 2));
  assert.deepEqual(matching(entries, "db"), entries.slice(2));
});

test("a caller acts for its own owners, and for others only with the right", () => {
  /** @param {Partial<Parameters<typeof actingFor>[0]>} caller */
  const as = (caller) => actingFor({ identity: "", mode: "enforce", rights: [], ...caller }, owner);
  assert.deepEqual([as({ mode: "off" }), as({ owner_prefix: owner.slice(0, 16) })], [{ owner }, { owner }]);
  assert.deepEqual([as({}), as({ owner_prefix: "00" })], [undefined, undefined]);
  assert.deepEqual(as({ owner_prefix: "00", may_act_for_owners: true }), { as_owner: owner });
});
