// The numbers of each node, keyspace, shard and group.

/** @import { Caller, ClusterNode, Group, Keyspace, Replica, Status } from "../api/types.js" */
/** @import { Column } from "../ui/layout.js" */
/** @import { Space } from "../lib/space.js" */
/** @import { Content } from "../ui/dom.js" */
import { duration, number, optional, plural, size } from "../lib/format.js";
import { sum } from "../lib/numbers.js";
import { readableRoots } from "../lib/rights.js";
import { shortName, usageOf } from "../lib/space.js";
import { currentRoute, href } from "../route.js";
import { h } from "../ui/dom.js";
import { labelled } from "../ui/icons.js";
import { card, muted, table } from "../ui/layout.js";
import { markOf, URGENCY, worstFirst } from "./columns.js";
import { severityOf } from "./health.js";
import { busiest, rateLimitOf, rateOf } from "./rates.js";

const GROUPS_MAX = 25;
const KEYSPACES_MAX = 10;
/** The threshold that the findings of the nodes use too. */
const NEARLY_FULL = 0.8;
const ZOOM = "Zoom into the picture for the others.";

/** @type {Column<ClusterNode | Group>} */
const STATE = { title: "State", cell: ({ state }) => labelled(severityOf(state), state) };

/** @param {Status} status */
export function nodeTable({ nodes, node_id, cluster_id }) {
  /** @type {Column<ClusterNode>[]} */
  const columns = [
    { title: "Node", cell: (node) => `n${node.id}` },
    STATE,
    { title: "Address", style: "wide", cell: (node) => h("code", {}, node.address) },
    { title: "Version", style: "wide", cell: (node) => node.version ?? "–" },
    { title: "Uptime", style: "number wide", cell: (node) => optional(node.uptime_ms, duration) },
    { title: "Replicas", style: "number wide", cell: (node) => optional(node.replicas, number) },
    { title: "Leads", style: "number", cell: (node) => optional(node.leaders, number) },
    { title: "Free disk", style: "number", cell: (node) => optional(node.disk_free_bytes, size) },
    { title: "Memory", style: "number", cell: memory },
  ];
  if (nodes.some((node) => node.zone)) {
    columns.push({ title: "Zone", style: "wide", cell: (node) => node.zone ?? "–" });
  }
  return card(
    "Nodes",
    muted([`Connected to n${node_id}`, cluster_id && ` of cluster ${cluster_id}`]),
    table(columns, nodes),
  );
}

/** @param {ClusterNode} node */
function memory({ memory_bytes, memory_limit_bytes: limit }) {
  return [optional(memory_bytes, size), limit ? h("span", { class: "muted wide" }, ` of ${size(limit)}`) : ""];
}

/** @param {Keyspace[]} keyspaces @param {Caller} caller */
export function keyspaceTable(keyspaces, caller) {
  /** @type {Column<Keyspace>[]} */
  const columns = [
    {
      title: "Keyspace",
      style: "space",
      cell: ({ name, state }) => (state === "ready" ? keysLink(name, caller) : name),
    },
    { title: "State", cell: keyspaceState },
    { title: "Partition depth", style: "number wide", cell: (keyspace) => keyspace.partition_depth },
    { title: "Shards", style: "number", cell: shardsLink },
    { title: "Keys", style: "number wide", cell: ({ shards }) => number(sum(shards, (shard) => shard.keys)) },
    { title: "Usage", style: "number", cell: usage },
    { title: "Answers", style: "number wide", cell: (keyspace) => optional(keyspace.answers_bytes, size) },
    { title: "Watches", style: "number wide", cell: (keyspace) => optional(keyspace.watches, number) },
    { title: "Load", style: "number wide", cell: keyspaceLoad },
    { title: "Rate", style: "number wide", cell: rateOf },
  ];
  if (keyspaces.some((keyspace) => keyspace.rate_limits)) {
    columns.push({ title: "Limit per node", style: "number wide", cell: rateLimitOf });
  }
  const busy = busiest(keyspaces);
  const sorted = keyspaces.toSorted(
    (a, b) =>
      URGENCY[b.health] - URGENCY[a.health] || Number(busy.has(b)) - Number(busy.has(a)) || fullness(b) - fullness(a),
  );
  const note = `${KEYSPACES_MAX} of ${number(keyspaces.length)}, problems, the busiest and the fullest first. ${ZOOM}`;
  const isCut = keyspaces.length > KEYSPACES_MAX;
  const shown = isCut ? sorted.slice(0, KEYSPACES_MAX) : keyspaces;
  const splits = shown.filter(({ growth }) => growth).map(({ name, growth }) => h("p", {}, `${name}: ${growth}`));
  return card("Keyspaces", isCut && muted(note), table(columns, shown), ...splits);
}

/** @param {Keyspace} keyspace */
function keyspaceLoad(keyspace) {
  return optional(keyspace.load_millicores, (load) => `${(load / 1000).toFixed(2)} cores`);
}

/** @param {Keyspace} keyspace */
const fullness = ({ used_bytes, quota_bytes = Infinity }) => used_bytes / quota_bytes;

/** @param {Keyspace} keyspace */
function keyspaceState(keyspace) {
  const { state, health } = keyspace;
  if (state !== "ready") return labelled("temporary", state);
  if (health !== "ok" || fullness(keyspace) < NEARLY_FULL) return labelled(severityOf(health), health);
  return fullness(keyspace) < 1 ? labelled("warning", "nearly full") : labelled("error", "full");
}

/** @param {Keyspace} keyspace */
function shardsLink({ state, shards }) {
  const route = { ...currentRoute(), shards: `${shards[0]?.id}-${shards.at(-1)?.id}` };
  return state === "ready" ? h("a", { href: href(route) }, shards.length) : shards.length;
}

/** @param {Keyspace} keyspace */
function usage(keyspace) {
  // Browsers colour the bar by these marks.
  const meter = {
    value: fullness(keyspace),
    low: NEARLY_FULL,
    high: 0.999,
    optimum: 0,
    class: keyspace.quota_bytes ? "wide" : "wide unlimited",
    "aria-hidden": "true",
  };
  return [usageOf(keyspace), h("meter", meter)];
}

/** @template {Group} G @param {"Shard" | "Group"} title @param {G[]} groups @param {(group: G) => Content} name */
export function groupTable(title, groups, name) {
  /** @type {Column<G>[]} */
  const columns = [
    { title, style: "space", cell: name },
    STATE,
    { title: "Leader", cell: (group) => optional(group.leader, (id) => `n${id}`) },
    { title: "Replicas", cell: (group) => group.replicas.map(describeReplica).join(", ") },
    { title: "Keys", style: "number", cell: (group) => optional(group.keys, number) },
    { title: "Size", style: "number wide", cell: (group) => optional(group.bytes, size) },
  ];
  const note = `${GROUPS_MAX} of ${number(groups.length)}, problems first. ${ZOOM}`;
  return card(
    `${title}s`,
    groups.length > GROUPS_MAX && muted(note),
    table(columns, worstFirst(groups).slice(0, GROUPS_MAX)),
  );
}

/** @param {Space} space @param {Caller} caller */
export function keysLink(space, { rights }) {
  const name = shortName(space);
  return readableRoots(rights, space).length > 0 ? h("a", { href: href({ page: "keys", space }) }, name) : name;
}

/** @param {Replica} replica */
function describeReplica(replica) {
  const { node, lag } = replica;
  const mark = markOf(replica);
  if (mark === "lagging" && lag) return `n${node} (${plural(lag, "entry", "entries")} behind)`;
  return mark === "leader" || mark === "follower" ? `n${node}` : `n${node} (${mark})`;
}
