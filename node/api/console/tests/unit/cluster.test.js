import assert from "node:assert/strict";
import { test } from "node:test";
import { tally, toColumns } from "../../src/cluster/columns.js";
import { sampleAt, segments } from "../../src/cluster/series.js";
import { toQueues } from "../../src/locks/queues.js";
import { largeStatus } from "../large-status.js";

test("one lagging replica shows among 5,000 groups", () => {
  const columns = toColumns(largeStatus().groups, 28);
  assert.equal(columns.length, 25);
  const [column, ...others] = columns.filter(({ state }) => state !== "ok");
  assert.deepEqual([column?.first, column?.last, others], [4201, 4400, []]);
  assert.deepEqual(tally(column?.replicas.get(3) ?? [])[0], { mark: "lagging", count: 1 });
});

test("missing samples leave a gap, and old ones are not current", () => {
  const samples = [0, 5000, 20_000].map((time_ms) => ({ time_ms, memory_bytes: 1 }));
  const history = { interval_ms: 5000, time_ms: 60_000, samples };
  assert.deepEqual(
    segments(history, "memory_bytes", 2).map((line) => line.length),
    [2, 1],
  );
  assert.equal(sampleAt(history), undefined);
  assert.equal(sampleAt(history, 6000), samples[1]);
});

test("queues follow the tickets, the longest first", () => {
  const queues = toQueues([
    { group: 1, key: "job.z", ticket: 1, fencing_token: 1 },
    { group: 2, key: "job.a", ticket: 9 },
    { group: 2, key: "job.b", ticket: 3, fencing_token: 3 },
    { group: 2, key: "job.c", ticket: 5 },
  ]);
  assert.deepEqual(
    queues.flat().map(({ key, place }) => `${key} ${place}`),
    ["job.b 0", "job.c 1", "job.a 2", "job.z 0"],
  );
});

test("damage shows before a replica's role and lag", () => {
  const found = tally([
    { node: 1, role: "leader", state: "ok", integrity: "sound" },
    { node: 1, role: "leader", state: "ok", integrity: "disputed" },
    { node: 1, role: "follower", state: "lagging", integrity: "damaged" },
  ]);
  assert.deepEqual(
    found.map(({ mark }) => mark),
    ["damaged", "disputed", "leader"],
  );
});
