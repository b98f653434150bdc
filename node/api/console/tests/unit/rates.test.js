import assert from "node:assert/strict";
import { test } from "node:test";
import { busiest, rateLimitOf, rateOf } from "../../src/cluster/rates.js";

test("rates and limits show what is known, and when a limit is reached", () => {
  assert.equal(rateOf({ operations_per_second: 1200, bytes_per_second: 0 }), "1,200 ops/s, 0 B/s");
  assert.equal(rateOf({}), "–");
  assert.equal(rateLimitOf({}), "none");
  assert.equal(rateLimitOf({ rate_limits: { bytes_per_second: 2 ** 20 }, is_paced: true }), "1 MiB/s (throttled)");
});

test("the busiest keyspaces lead in one rate or are at a limit", () => {
  const idle = { operations_per_second: 0, bytes_per_second: 0, is_paced: false };
  const busy = [
    { ...idle, operations_per_second: 9 },
    { ...idle, bytes_per_second: 9 },
    { ...idle, is_paced: true },
  ];
  assert.deepEqual([...busiest([idle, ...busy, { ...idle, operations_per_second: 8 }])], busy);
  assert.equal(busiest([idle]).size, 0);
});
