import assert from "node:assert/strict";
import { test } from "node:test";
import { tally, toColumns } from "../../src/cluster/columns.js";
import { clusterName } from "../../src/cluster/name.js";
import { busiestGroups, rateOfGroup, sampleAt, segments } from "../../src/cluster/series.js";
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
    segments(history, (sample) => sample.memory_bytes, 2).map((line) => line.length),
    [2, 1],
  );
  assert.equal(sampleAt(history), undefined);
  assert.equal(sampleAt(history, 6000), samples[1]);
});

test("queues follow the tickets, the longest first", () => {
  const queues = toQueues([
    { space: 1, key: "job.z", ticket: 1, fencing_token: 1 },
    { space: 2, key: "job.a", ticket: 9 },
    { space: 2, key: "job.b", ticket: 3, fencing_token: 3 },
    { space: 2, key: "job.c", ticket: 5 },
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

test("a new hot spot is among the busiest groups, and an unlisted group is not always idle", () => {
  const full = { time_ms: 1, busiest_groups: [8, 7, 6, 5, 4, 3, 2, 1].map((group) => ({ group, per_second: group })) };
  const samples = [{ time_ms: 0 }, full, { time_ms: 2, busiest_groups: [{ group: 40, per_second: 1 }] }];
  assert.deepEqual(busiestGroups({ interval_ms: 1, time_ms: 2, samples }, 3), [7, 8, 40]);
  assert.deepEqual(
    samples.map((sample) => rateOfGroup(sample, 9)),
    [undefined, undefined, 0],
  );
});

test("a cluster is named as on Kubernetes, or by its id", () => {
  const cluster_id = "5e1f0c7a-92b4-4d36-a4c0-7be19f3d2a68";
  assert.equal(clusterName({ cluster_id, nodes: [{ address: "orders-2.orders-peers.shop.svc:9332" }] }), "shop/orders");
  assert.equal(clusterName({ cluster_id, nodes: [{ address: "kv-1:9332" }] }), "5e1f0c7a");
  assert.equal(clusterName({ cluster_id: "production-eu", nodes: [] }), "production-eu");
});
