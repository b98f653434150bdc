// The numbers of each node and group.

/** @import { Caller, ClusterNode, Group, Replica, Status } from "../api/types.js" */
/** @import { Column } from "../ui/layout.js" */
import { duration, number, optional, plural, size } from "../lib/format.js";
import { readableRoots } from "../lib/rights.js";
import { href } from "../route.js";
import { h } from "../ui/dom.js";
import { labelled } from "../ui/icons.js";
import { card, muted, table } from "../ui/layout.js";
import { markOf, worstFirst } from "./columns.js";
import { severityOf } from "./health.js";

const GROUPS_MAX = 25;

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

/** @param {Group[]} groups @param {Caller} caller */
export function groupTable(groups, caller) {
  /** @type {Column<Group>[]} */
  const columns = [
    { title: "Group", cell: (group) => groupLink(group.id, caller) },
    STATE,
    { title: "Leader", cell: (group) => optional(group.leader, (id) => `n${id}`) },
    { title: "Replicas", cell: (group) => group.replicas.map(describeReplica).join(", ") },
    { title: "Keys", style: "number", cell: (group) => optional(group.keys, number) },
    { title: "Size", style: "number wide", cell: (group) => optional(group.bytes, size) },
  ];
  const note = `${GROUPS_MAX} of ${number(groups.length)}, problems first. Zoom into the picture for the others.`;
  return card(
    "Groups",
    groups.length > GROUPS_MAX && muted(note),
    table(columns, worstFirst(groups).slice(0, GROUPS_MAX)),
  );
}

/** @param {number} group @param {Caller} caller */
function groupLink(group, { rights }) {
  return readableRoots(rights, group).length > 0
    ? h("a", { href: href({ page: "keys", group }) }, `g${group}`)
    : `g${group}`;
}

/** @param {Replica} replica */
function describeReplica(replica) {
  const { node, lag } = replica;
  const mark = markOf(replica);
  if (mark === "lagging" && lag) return `n${node} (${plural(lag, "entry", "entries")} behind)`;
  return mark === "leader" || mark === "follower" ? `n${node}` : `n${node} (${mark})`;
}
