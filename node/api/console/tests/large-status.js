// A generated status, because 30 nodes with 5,000 groups do not fit on a test machine.

/** @import { Group, Status } from "../src/api/types.js" */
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

/** @param {number} id @returns {Group} */
function group(id) {
  const lags = id === 4321;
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
