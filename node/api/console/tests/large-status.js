// A generated status, because 30 nodes with 5,000 groups do not fit on a test machine.

/** @import { Group, Keyspace, Status } from "../src/api/types.js" */
import { range } from "../src/lib/numbers.js";

/** Only the replica of g4321 on n3 lags. @returns {Status} */
export function largeStatus() {
  return {
    node_id: 1,
    time_ms: Date.now(),
    problems: [],
    nodes: range(1, 31).map((id) => ({ id, state: "up", address: `n${id}.test:9332` })),
    groups: range(1, 5001).map(group),
  };
}

/** 1,000 keyspaces, whose ids fall as their names rise. Only shard 37 of team-700 lags. @returns {Status} */
export function manyKeyspaces() {
  return { ...largeStatus(), groups: [], catalog: group(1e9), keyspaces: range(0, 1000).map(keyspace) };
}

/** @param {number} at @returns {Keyspace} */
function keyspace(at) {
  return {
    name: `team-${String(at).padStart(3, "0")}`,
    state: "ready",
    health: at === 700 ? "degraded" : "ok",
    partition_depth: 1,
    used_bytes: at << 20,
    quota_bytes: 1 << 30,
    shards: range(0, at === 700 ? 64 : 4).map((shard) => group(1e9 + 1000 * (1000 - at) + shard)),
  };
}

/** @param {number} id @returns {Group} */
function group(id) {
  const lags = id === 4321 || id === 1_000_300_037;
  const node = (/** @type {number} */ step) => 1 + ((id + step) % 30);
  return {
    id,
    state: lags ? "degraded" : "ok",
    leader: node(0),
    replicas: [
      { node: node(0), role: "leader", state: "ok" },
      { node: node(1), role: "follower", state: lags ? "lagging" : "ok", lag: lags ? 9000 : 0 },
      { node: node(2), role: "follower", state: "ok" },
    ],
  };
}
