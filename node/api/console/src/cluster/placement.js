// The picture of the cluster: a row for each node, and a column for each group or range of groups.

/** @import { ClusterNode, Group } from "../api/types.js" */
/** @import { Route } from "../route.js" */
/** @import { Column } from "./columns.js" */
import { number } from "../lib/format.js";
import { href } from "../route.js";
import { h } from "../ui/dom.js";
import { icon, labelled } from "../ui/icons.js";
import { card } from "../ui/layout.js";
import { MARKS, tally, toColumns } from "./columns.js";
import { severityOf } from "./health.js";

const NAMES_WIDTH = 100;
const COLUMN_WIDTH_MIN = 42;
/** So few groups need no ranges, even on a phone. */
const FEW_GROUPS = 10;
const FOLDED =
  "Each column is a range of groups; select its number to zoom in. " +
  "A cell counts the node's leaders in that range, or its replicas with a problem. ";

/** @param {ClusterNode[]} nodes @param {Group[]} groups @param {Route} route @param {number} width */
export function placement(nodes, groups, route, width) {
  const fitting = Math.max(5, Math.floor((width - NAMES_WIDTH) / COLUMN_WIDTH_MIN));
  const columns = toColumns(groups, groups.length <= FEW_GROUPS ? FEW_GROUPS : fitting);
  const isFolded = columns.length < groups.length;
  const head = h(
    "tr",
    {},
    h("th", { scope: "col" }, "Group"),
    columns.map((column) => columnHead(column, route)),
  );
  const rows = nodes.map((node) =>
    h(
      "tr",
      {},
      rowHead(node),
      columns.map((column) => cell(node, column, isFolded)),
    ),
  );
  const zoomOut = h("a", { href: href({ ...route, groups: undefined }) }, "Show all groups");
  return card(
    "Nodes and groups",
    h(
      "div",
      { class: "bar legend" },
      MARKS.map((mark) => labelled(mark, mark)),
    ),
    h("p", { class: "caption" }, isFolded && FOLDED, route.groups && zoomOut),
    h("table", { class: isFolded ? "placement folded" : "placement" }, h("thead", {}, head), h("tbody", {}, rows)),
  );
}

/** @param {Column} column */
const nameOf = ({ first, last }) => (first === last ? `Group ${first}` : `Groups ${first} to ${last}`);

/** @param {Column} column @param {Route} route */
function columnHead(column, route) {
  const { first, last, state } = column;
  const title = `${nameOf(column)}: ${state}`;
  const link = { href: href({ ...route, groups: `${first}-${last}` }), title, "aria-label": title };
  return h(
    "th",
    { scope: "col" },
    h("a", link, state !== "ok" && icon(severityOf(state)), h("span", { class: "clipped" }, first)),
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
  const attributes = { class: mark, title: `${nameOf(column)} on n${node.id}\n${summary}` };
  return h("td", attributes, icon(mark, mark), isFolded && mark !== "follower" && count);
}
