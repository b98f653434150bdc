// The placement matrix: a row for each node, and a column for each shard or group, or for a range of them.

/** @import { ClusterNode, Group } from "../api/types.js" */
/** @import { Route } from "../route.js" */
/** @import { Column } from "./columns.js" */
import { number } from "../lib/format.js";
import { href } from "../route.js";
import { h } from "../ui/dom.js";
import { icon, labelled } from "../ui/icons.js";
import { card } from "../ui/layout.js";
import { byKeyspace, COLUMNS_MIN, MARKS, tally } from "./columns.js";
import { severityOf } from "./health.js";

const NAMES_WIDTH = 100;
const COLUMN_WIDTH_MIN = 42;
/** Up to this many groups are never folded into ranges, even on a phone. */
const FEW_GROUPS = 10;
const FOLDED =
  "Each column is a range; select its head to zoom in. " +
  "A cell counts the node's leaders in that range, or its replicas with a problem. ";

/**
 * @template {Group} G
 * @param {"shards" | "groups"} kind
 * @param {G[]} groups
 * @param {(groups: G[], columnsMax: number) => Column[]} toColumns
 * @param {{ nodes: ClusterNode[], route: Route, width: number }} view
 */
export function placement(kind, groups, toColumns, { nodes, route, width }) {
  if (groups.length === 0) return undefined;
  const fitting = Math.max(COLUMNS_MIN, Math.floor((width - NAMES_WIDTH) / COLUMN_WIDTH_MIN));
  const columns = toColumns(groups, groups.length <= FEW_GROUPS ? FEW_GROUPS : fitting);
  const isFolded = columns.length < groups.length;
  const zoom = (/** @type {Column[]} */ part) => href({ ...route, [kind]: `${part[0]?.first}-${part.at(-1)?.last}` });
  const names = byKeyspace(columns).map((part) => keyspaceHead(part, zoom(part)));
  const corner = h("th", { scope: "col" }, kind === "groups" ? "Group" : "Shard");
  const head = [
    names.length > 0 && h("tr", {}, h("td"), names),
    h(
      "tr",
      {},
      corner,
      columns.map((column) => columnHead(column, zoom([column]))),
    ),
  ];
  const rows = nodes.map((node) =>
    h(
      "tr",
      {},
      rowHead(node),
      columns.map((column) => cell(node, column, isFolded)),
    ),
  );
  const zoomOut = h("a", { href: href({ ...route, [kind]: undefined }) }, `Show all ${kind}`);
  return card(
    `Nodes and ${kind}`,
    h(
      "div",
      { class: "bar legend" },
      MARKS.map((mark) => labelled(mark, mark)),
    ),
    h("p", { class: "caption" }, isFolded && FOLDED, route[kind] && zoomOut),
    h("table", { class: isFolded ? "placement folded" : "placement" }, h("thead", {}, head), h("tbody", {}, rows)),
  );
}

/** @param {Column[]} columns Those of one keyspace. @param {string} zoom */
function keyspaceHead(columns, zoom) {
  const title = columns[0]?.keyspace;
  const link = h("a", { href: zoom, title }, h("span", { class: "clipped" }, title));
  return h("th", { class: "keyspace", scope: "col", colspan: columns.length }, link);
}

/** @param {Column} column @param {string} zoom */
function columnHead({ name, label, state }, zoom) {
  const title = `${name}: ${state}`;
  const link = { href: zoom, title, "aria-label": title };
  return h(
    "th",
    { scope: "col" },
    h("a", link, state !== "ok" && icon(severityOf(state)), h("span", { class: "clipped" }, label)),
  );
}

/** @param {ClusterNode} node */
function rowHead({ id, state, address }) {
  return h(
    "th",
    { scope: "row", title: `${address}: ${state}` },
    h("span", { class: "labelled" }, icon(severityOf(state), state), `n${id}`),
  );
}

/** @param {ClusterNode} node @param {Column} column @param {boolean} isFolded */
function cell(node, column, isFolded) {
  const counts = tally(column.replicas.get(node.id) ?? []);
  if (!counts[0]) return h("td");
  const { mark, count } = counts[0];
  const summary = isFolded ? counts.map(({ mark, count }) => `${mark}: ${number(count)}`).join(", ") : mark;
  const attributes = { class: mark, title: `${column.name} on n${node.id}\n${summary}` };
  return h("td", attributes, icon(mark, mark), isFolded && mark !== "follower" && count);
}
