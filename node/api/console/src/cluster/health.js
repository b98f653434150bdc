// Shows the cluster's problems with advice. The node supplies both texts, so that scripts get the same answer.

/** @import { ClusterNode, Group, Status } from "../api/types.js" */
import { plural, size } from "../lib/format.js";
import { sum } from "../lib/numbers.js";
import { h, prose } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { muted } from "../ui/layout.js";

const HEALTHY = /** @type {const} */ ({
  severity: "ok",
  text: "The cluster is healthy.",
  advice: "All nodes respond, and every shard and group has a leader.",
});

/** @param {Status} status */
export function health({ problems }) {
  return (problems.length > 0 ? problems : [HEALTHY]).map(({ severity, text, advice }) =>
    h(
      "div",
      { class: `notice ${severity}` },
      icon(severity, severity),
      h("p", {}, h("strong", {}, prose(text)), " ", prose(advice)),
    ),
  );
}

/** @param {Status} status */
export function totals({ nodes, keyspaces = [], groups, backups }) {
  const all = [...keyspaces.flatMap(({ shards }) => shards), ...groups];
  const keys = sum(all, (group) => group.keys);
  const parts = [
    plural(nodes.length, "node"),
    (keyspaces.length > 0 || groups.length === 0) && plural(keyspaces.length, "keyspace"),
    groups.length > 0 && plural(groups.length, "group"),
    ...(keys > 0 ? [plural(keys, "key"), size(sum(all, (group) => group.bytes))] : []),
    backups?.text,
  ];
  return muted(parts.filter(Boolean).join(" · "));
}

/** @param {ClusterNode["state"] | Group["state"]} state */
export function severityOf(state) {
  if (state === "up" || state === "ok") return "ok";
  return state === "down" || state === "unavailable" ? "error" : "warning";
}
